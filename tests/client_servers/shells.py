"""Runs one test scenario with each kind of client: blocking, trio and asyncio."""

import inspect
from collections.abc import Awaitable, Callable
from typing import Any

import anyio

from pycluster.client import AsyncCluster, Cluster, Transaction

SHELLS = ("blocking", "trio", "asyncio")

TIMEOUT_S = 30
CONNECT_TIMEOUT_S = 10
"""The default reply and connect timeouts for scenarios that do not set their own."""

Scenario = Callable[[Any], Awaitable[None]]


class Awaited:
    """A proxy that makes a blocking object's methods awaitable, so that each scenario is written only
    once.
    """

    def __init__(self, wrapped: Any) -> None:
        self._wrapped = wrapped

    def __getattr__(self, name: str) -> Any:
        attribute = getattr(self._wrapped, name)
        if not callable(attribute) or name in ("multi", "primary_of"):  # not awaited in either client
            return attribute
        if name in ("json", "ft", "bf", "cf", "cms", "topk", "tdigest", "vset"):
            return lambda *args: Awaited(attribute(*args))
        if name == "pubsub":
            return lambda **settings: AwaitedConnection(attribute(**settings))
        if name == "lock":
            return lambda *args, **settings: AwaitedConnection(attribute(*args, **settings))
        if name == "dedicated":
            return _awaited_connection(attribute)
        if name == "pipeline":
            return lambda **settings: _pipeline(attribute(**settings))
        if name == "transaction":
            return _awaited_transaction(attribute)
        if name == "scan_iter":
            return lambda *args, **settings: _awaited_iterator(attribute(*args, **settings))

        async def method(*args: Any, **kwargs: Any) -> Any:
            return attribute(*args, **kwargs)

        return method


def _pipeline(pipeline: Any) -> Any:
    return AwaitedConnection(pipeline) if isinstance(pipeline, Transaction) else AwaitedPipeline(pipeline)


def _awaited_transaction(transaction: Callable[..., Any]) -> Callable[..., Awaitable[Any]]:
    async def method(func: Callable[[Any], Any], *watches: Any, **settings: Any) -> Any:
        return transaction(
            lambda pipe: _run_without_loop(func(AwaitedConnection(pipe))), *watches, **settings
        )

    return method


def _run_without_loop(coroutine: Any) -> Any:
    """Run a coroutine that never suspends, and return its result."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise AssertionError("the coroutine suspended, which must not happen with a blocking client")


class AwaitedPipeline(Awaited):
    """A pipeline proxy. As in the async pipeline, only `execute` and `reset` are awaitable."""

    def __getattr__(self, name: str) -> Any:
        awaited = name in ("execute", "reset")
        return super().__getattr__(name) if awaited else getattr(self._wrapped, name)

    def __len__(self) -> int:
        return len(self._wrapped)

    async def __aenter__(self) -> AwaitedPipeline:
        self._wrapped.__enter__()
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        self._wrapped.__exit__(*exc_info)


def _awaited_connection(connect: Callable[..., Any]) -> Callable[..., Awaitable[Any]]:
    async def method(**target: Any) -> Any:
        return AwaitedConnection(connect(**target))

    return method


class AwaitedConnection(Awaited):
    """An awaitable proxy that is also an async context manager."""

    async def __aenter__(self) -> AwaitedConnection:
        self._wrapped.__enter__()
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        self._wrapped.__exit__(*exc_info)


async def _awaited_iterator(iterator: Any) -> Any:
    for one in iterator:
        yield one


def set_timeout(client: Any, timeout_s: float) -> None:
    """Change a client's default timeout, so that a short timeout does not apply to a scenario's setup.

    A multiplexed connection keeps the timeout with which it was opened.
    """
    for options in (client.options, client._executor.options):
        object.__setattr__(options, "timeout_s", timeout_s)
        object.__setattr__(options, "timeout_ms", round(timeout_s * 1_000))


def run(shell: str, scenario: Scenario, address: tuple[str, int], **settings: Any) -> None:
    """Run a scenario with a new, unconnected client of the kind that `shell` names."""
    assert inspect.iscoroutinefunction(scenario)
    settings = {"timeout_s": TIMEOUT_S, "connect_timeout_s": CONNECT_TIMEOUT_S, **settings}

    async def main() -> None:
        if shell == "blocking":
            client = Cluster(*address, **settings)
            try:
                await scenario(Awaited(client))
            finally:
                client.close()
        else:
            async_client = AsyncCluster(*address, **settings)
            try:
                await scenario(async_client)
            finally:
                await async_client.aclose()

    anyio.run(main, backend="asyncio" if shell == "blocking" else shell)

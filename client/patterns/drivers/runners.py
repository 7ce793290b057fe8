"""Runs steps on behalf of a running loader, from whichever thread or task executes its statements."""

import asyncio
import concurrent.futures
import contextvars
from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

lazy import trio

from pycluster.client.connections.event_loop import asyncio_loop, make_loop_check, running_loop
from pycluster.client.patterns.steps.steps import Steps

LOOP_TIMEOUT_S: Final = 1.0
"""How long a thread waits for the event loop, which may itself be waiting for the thread."""


class LoopUnavailableError(Exception):
    """The event loop of an async cache cannot run the steps."""


class Runner(Protocol):
    """Runs steps with a cache's client. Both methods raise ClusterError and LoopUnavailableError."""

    def run[R](self, steps: Steps[R], /) -> R:
        """Run the steps from blocking code."""

    async def run_async[R](self, steps: Steps[R], /) -> R:
        """Run the steps from async code."""


class BlockingRunner:
    """The :class:`Runner` of a blocking cache."""

    def __init__(self, run: Callable[[Steps[Any]], Any]) -> None:
        self._run = run

    def run[R](self, steps: Steps[R], /) -> R:
        result: R = self._run(steps)
        return result

    async def run_async[R](self, steps: Steps[R], /) -> R:
        return self.run(steps)


class LoopRunner:
    """The :class:`Runner` of an async cache. Create it in the cache's event loop."""

    def __init__(self, run: Callable[[Steps[Any]], Awaitable[Any]]) -> None:
        self._run, self._loop, self._is_in_loop = run, running_loop(), make_loop_check()
        self._is_asyncio = asyncio_loop() is not None

    def run[R](self, steps: Steps[R], /) -> R:
        if self._is_in_loop():
            raise LoopUnavailableError("its async loader has run a blocking query in the event loop")
        future = concurrent.futures.Future[R]()

        async def run_in_loop() -> None:
            try:
                future.set_result(await self._run(steps))
            except Exception as exc:
                future.set_exception(exc)

        try:
            self._start(run_in_loop)
            return future.result(LOOP_TIMEOUT_S)
        except (RuntimeError, TimeoutError) as exc:
            raise LoopUnavailableError("the event loop was blocked while a thread ran its query") from exc

    async def run_async[R](self, steps: Steps[R], /) -> R:
        result: R = await self._run(steps) if self._is_in_loop() else self.run(steps)
        return result

    def _start(self, function: Callable[[], Any]) -> None:
        if self._is_asyncio:
            # With the calling thread's context, anyio would treat the task as part of that thread's scope.
            contextvars.Context().run(asyncio.run_coroutine_threadsafe, function(), self._loop)
        else:
            self._loop.run_sync_soon(trio.lowlevel.spawn_system_task, function)

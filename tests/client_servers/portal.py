"""A blocking wrapper around the async client, so that both clients can run the same redis-py idioms."""

import inspect
from collections.abc import AsyncIterator, Awaitable
from typing import Any

from anyio.from_thread import BlockingPortal

from pycluster.client import AsyncPipeline, AsyncTransaction
from pycluster.client.commands.registered_script import Script
from pycluster.client.protocol import accelerator


class Blocking:
    """A proxy that runs the wrapped object's coroutines on the portal's event loop thread."""

    def __init__(self, wrapped: Any, portal: BlockingPortal) -> None:
        self._wrapped, self._portal = wrapped, portal

    def __getattr__(self, name: str) -> Any:
        return Blocking(getattr(self._wrapped, name), self._portal)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        async def call() -> Any:
            value = self._wrapped(*args, **kwargs)
            if inspect.iscoroutine(value):
                return await _awaited(value)
            return [one async for one in value] if isinstance(value, AsyncIterator) else value

        result = self._portal.call(call)
        needs_proxy = isinstance(result, (AsyncPipeline, AsyncTransaction, accelerator.Queued, Script))
        return Blocking(result, self._portal) if needs_proxy else result


async def _awaited(value: Awaitable[Any]) -> Any:
    return await value

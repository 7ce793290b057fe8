"""The near cache for async code, on trio and asyncio."""

from collections.abc import Sequence
from typing import Any, Self, Unpack

import anyio

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.connections.event_loop import call_soon_threadsafe, running_loop
from pycluster.client.patterns.near.state import Decode, NearSettings, NearState, PendingCopy
from pycluster.client.patterns.near.store import MISSING, RAW_VARIANT


class AsyncNearCache(NearState):
    """Async version of :class:`~pycluster.client.patterns.NearCache`. Active inside its ``async with``
    block.
    """

    def __init__(self, cluster: AsyncCluster[Any], **settings: Unpack[NearSettings]) -> None:
        super().__init__(**settings)
        self._cluster: AsyncCluster[Any] = cluster

    async def get(self, key: str) -> Any:
        """Return the value of ``key``, from the local copy if there is one, or else with GET."""
        value = self.lookup(key, RAW_VARIANT)
        if value is MISSING:
            value = await self._cluster.execute("GET", key)
            if self._admits(key, value):
                await self.remember([key], lambda values: (lambda: values[0], None), variant=RAW_VARIANT)
        return value

    async def remember(self, keys: Sequence[str], decode: Decode, *, variant: bytes = b"") -> None:
        """Read ``keys`` and cache the decoded value locally under the first key, until any of the keys
        changes.
        """
        done, loop = anyio.Event(), running_loop()
        copy = PendingCopy(self._store.reserve(keys, variant), [("GET", key) for key in keys], decode)
        try:
            self._start_copy(self._cluster, copy, lambda: call_soon_threadsafe(loop, done.set))
            with anyio.move_on_after(self._cluster.options.timeout_ms / 1_000):
                await done.wait()
        finally:
            self._finish_copy(copy)

    async def __aenter__(self) -> Self:
        await self._cluster.__aenter__()
        self._is_active = True
        return self

    async def __aexit__(self, *exc_info: Any) -> None:
        self._deactivate()

"""The penetration guard of the async cache, for trio and asyncio."""

import inspect
from collections.abc import AsyncIterable, Callable
from typing import Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.async_cache import AsyncCache
from pycluster.client.patterns.cache.guard.guard_filter import (
    BATCH_IDS_MAX,
    GuardCheck,
    GuardFilter,
    GuardId,
    id_texts,
)
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.runtime import clock

TTL_DEFAULT_S: Final = 24 * 3_600


class AsyncPenetrationGuard:
    """A Bloom filter of all existing IDs, which keeps requests for other IDs away from the loader.

    The guard fails open: without a complete filter, every miss calls the loader.

    Args:
        cache: The cache whose cluster and prefix to use.
        name: Identifies the filter. All processes that use this name share it.
        capacity: The expected number of IDs, at most 2^30. The filter grows if there are more.
        error_rate: The fraction of nonexistent IDs that still reach the loader, at most 0.1.
        ttl: How long a filter is used after its rebuild. This bounds the effect of a missed :meth:`add`.

    Raises:
        UsageError: the settings are invalid.
    """

    def __init__(
        self,
        cache: AsyncCache,
        name: str,
        *,
        capacity: int,
        error_rate: float = 0.01,
        ttl: Duration = TTL_DEFAULT_S,
    ) -> None:
        if not isinstance(cache, AsyncCache):
            raise UsageError(f"cache must be of type {AsyncCache.__name__}, got {type(cache).__name__}")
        self._cache = cache
        key, ttl_ms = f"{cache.prefix}guard:{name}", to_milliseconds(ttl, "ttl")
        self.filter = GuardFilter(key, cache.breaker, capacity, error_rate, ttl_ms)

    def for_id(self, id: GuardId, *, error: Callable[[str], Exception] | None = None) -> GuardCheck:
        """Return the ``guard`` argument for ``cached`` or ``get_or_load``.

        Args:
            id: The ID to check. For ``cached``, a template such as ``"{user_id}"``.
            error: Called with an ID that is ruled out, and returns the exception to raise. By default, the
                result for such an ID is None.
        """
        if error is not None and not callable(error):
            raise UsageError("error must be an exception class or a function, not an exception")
        return GuardCheck(self.filter, id_texts([id])[0], error)

    async def add(self, *ids: GuardId) -> None:
        """Record new IDs. Call this after the database has committed them.

        Raises:
            StaleCacheError: the cluster is unavailable. The next use of this guard retries the addition.
        """
        if self._cache.enabled:
            await self._cache.run(self.filter.add(id_texts(ids)))
        else:
            self.filter.defer(id_texts(ids))

    async def is_ready(self) -> bool:
        """Return whether the guard has a complete filter. Raises ClusterError."""
        return self._cache.enabled and await self._cache.run(self.filter.is_ready())

    async def rebuild(self, all_ids: Callable[[], AsyncIterable[GuardId]]) -> bool:
        """Build a new filter. The previous filter stays in use until the new one is complete.

        Args:
            all_ids: Queries the database for all IDs. It is called once concurrent additions are being
                recorded, and must return every ID that was committed before the call.

        Returns:
            False if another rebuild is running, or if an eviction or a failover interrupted this one.

        Raises:
            ClusterError: the cluster is unavailable, is out of memory or has no Bloom filters.
            UsageError: ``all_ids`` is not a function that yields IDs.
        """
        if not callable(all_ids):
            raise UsageError("rebuild() takes a function that queries the IDs, not the IDs themselves")
        if not self._cache.enabled:
            return False
        token = clock.new_token()
        is_published = False
        try:
            if not await self._cache.run(self.filter.begin_rebuild(token)):
                return False
            if await self._fill(token, all_ids()):
                is_published = await self._cache.run(self.filter.publish(token))
            return is_published
        finally:
            if not is_published:
                await self._cache.run(self.filter.abort_rebuild(token))

    async def _fill(self, token: str, ids: AsyncIterable[GuardId]) -> bool:
        if not isinstance(ids, AsyncIterable) or isinstance(ids, (str, bytes)):
            if inspect.iscoroutine(ids):
                ids.close()  # prevents a "never awaited" warning
            raise UsageError(
                f"all_ids() must return an AsyncIterable of IDs, got {type(ids).__name__}; "
                "define it with `async def` and `yield` each ID"
            )
        batch: list[GuardId] = []
        async for one in ids:
            batch.append(one)
            if len(batch) == BATCH_IDS_MAX:
                if not await self._cache.run(self.filter.fill(token, id_texts(batch))):
                    return False
                batch = []
        return await self._cache.run(self.filter.fill(token, id_texts(batch)))

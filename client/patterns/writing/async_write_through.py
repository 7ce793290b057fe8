"""Write-through caching: writes to a database and to the cache so that both end up with the same value."""

import functools
from collections.abc import Awaitable, Callable, Iterable
from typing import Final, TypedDict

from pycluster.client.patterns.cache.async_cache import AsyncCache
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.values.compare_and_set import CompareAndSet
from pycluster.client.patterns.writing.write_through_steps import write_through

SAVE_TIMEOUT_DEFAULT_S: Final = 10.0


class _DurationArgs(TypedDict):
    ttl_ms: int
    timeout_ms: int


def _parse_durations(ttl: Duration, save_timeout: Duration) -> _DurationArgs:
    return {
        "ttl_ms": to_milliseconds(ttl, "ttl"),
        "timeout_ms": to_milliseconds(save_timeout, "save_timeout"),
    }


class AsyncWriteThrough[V]:
    """Saves values to a database and then stores them in the cache.

    Readers of a key wait while its value is being saved. If two writers save the same key concurrently, their
    order is unknown, so the key is deleted from the cache and the next reader reloads it.

    Args:
        cache: The cache that readers use.
        save: Takes a key and a value, and writes the value to the database.
        ttl: How long values stay in the cache.
        save_timeout: How long readers wait for a save, and how long a save waits for a pending write-behind
            change of its key.
    """

    def __init__(
        self,
        cache: AsyncCache,
        save: Callable[[str, V], Awaitable[object]],
        ttl: Duration,
        *,
        save_timeout: Duration = SAVE_TIMEOUT_DEFAULT_S,
    ) -> None:
        self._cache, self._save = cache, save
        self._durations = _parse_durations(ttl, save_timeout)
        self._cas = CompareAndSet()

    async def set(self, key: str, value: V, *, tags: Iterable[str] = ()) -> None:
        """Save a value to the database and cache it.

        Raises:
            Exception: any exception from ``save``. The key is then deleted from the cache, because the value
                may or may not have been saved.
            StaleCacheError: the value was saved, but the cache could not be updated.
            PendingChangeError: a write-behind change of the key is still pending, so nothing was saved.
            SerializationError: the value cannot be cached, and was not saved either.
        """
        steps = write_through(
            self._cache.store, self._cas, key, value, tags, self._cache._delete_later, **self._durations
        )
        await self._cache.run(steps, functools.partial(self._save, key, value))
        self._cache.drop_copies([key])

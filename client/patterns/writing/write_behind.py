"""Write-behind caching: writes values to a database asynchronously, in batches."""

import threading
import weakref
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, Final, Self

import anyio
from anyio.abc import TaskGroup

from pycluster.client.forks import fork_generation
from pycluster.client.patterns.cache.async_cache import AsyncCache
from pycluster.client.patterns.cache.cache import Cache
from pycluster.client.patterns.steps.durations import Duration, to_milliseconds
from pycluster.client.patterns.writing.intake import ChangeIntake
from pycluster.client.patterns.writing.journal import Change, Journal

BATCH_SIZE_DEFAULT: Final = 100
FLUSH_INTERVAL_DEFAULT_S: Final = 1.0
PENDING_MAX_DEFAULT: Final = 100_000


class WriteBehind:
    """Stores values in the cache immediately and writes them to a database in the background.

    A change is accepted once it is appended to a journal (a stream in the cluster), and is removed from the
    journal once it is written. Each change is written at least once, in order per key, even if a process
    dies. Every process runs a writer thread inside its ``with`` block, and one of these threads is active at
    a time. Exiting the block flushes the remaining changes.

    The database lags behind the journal, so a pending change overwrites a later direct write to its row.
    In an outage, a loader would get the old row, so reads through ``cache`` raise the error by default.

    Changes that come from a backup, or from an outdated copy of a shard, may be older than their rows. The
    writer sets them aside and logs a warning; see :meth:`recovered`.

    Args:
        cache: The cache that readers use.
        name: The journal's name, which must be the same in all processes.
        write: Writes a batch of changes, the latest for each key, to the database. After an error it may
            receive the same change again.
        ttl: How long values stay in the cache. A value stays longer if its change is not written yet.
        batch: The maximum number of changes per write.
        interval: How long to wait for a batch to fill.
        pending_max: The maximum number of unwritten changes.
    """

    def __init__(
        self,
        cache: Cache,
        name: str,
        write: Callable[[Sequence[Change]], object],
        *,
        ttl: Duration,
        batch: int = BATCH_SIZE_DEFAULT,
        interval: Duration = FLUSH_INTERVAL_DEFAULT_S,
        pending_max: int = PENDING_MAX_DEFAULT,
    ) -> None:
        self._cache, self._write = cache, write
        self._intake = _make_intake(cache, name, ttl, batch, interval, pending_max)
        self._journal = self._intake.journal
        self._thread: threading.Thread | None = None
        self._generation = fork_generation()
        # The thread does not refer to this object, so it flushes and exits even if the block never does.
        weakref.finalize(self, setattr, self._journal, "closing", True).atexit = False

    def set(self, key: str, value: Any, *, tags: Iterable[str] = ()) -> None:
        """Cache a value and queue it for writing.

        Outside the ``with`` block, the change stays in the journal until some process is inside its own
        ``with`` block.

        Raises:
            JournalFullError: too many changes are pending, and this change was rejected.
            SerializationError: the value cannot be serialized.
            StaleCacheError: the change will be written, but readers may get an older value until then.
            UsageError: the journal is in a cache with the default persistence, which a crash empties.
        """
        self._cache.run(self._intake.accept(key, value, tags))
        self._cache.drop_copies([key])

    def recovered(self) -> Sequence[Change]:
        """Return the changes that a writer has set aside after a restore or a crash, the latest for each key.

        They are kept until :meth:`write_recovered` or :meth:`discard_recovered`.
        """
        return self._cache.run(self._journal.recovered_changes())

    def write_recovered(self) -> None:
        """Queue the recovered changes for writing. They overwrite any newer rows."""
        self._cache.run(self._journal.recovered.resubmit())

    def discard_recovered(self) -> None:
        """Delete the recovered changes without writing them."""
        self._cache.run(self._journal.recovered.discard())

    def __enter__(self) -> Self:
        self._generation = fork_generation()
        cache, journal, write = self._cache, self._journal, self._write
        journal.closing = False
        self._thread = threading.Thread(
            target=cache.run,
            args=(journal.run_flush_loop(), lambda: write(journal.batch)),
            name="pycluster-write-behind",
            daemon=True,
        )
        self._thread.start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        """Flush the remaining changes. Raises WriteBehindError if they cannot be written."""
        self._journal.closing = True
        if self._generation != fork_generation():
            return  # the writer runs in the parent process
        if self._thread is not None:
            self._thread.join()
        self._cache.run(self._journal.finish())


class AsyncWriteBehind:
    """Async version of :class:`WriteBehind`, which uses a task instead of a thread."""

    def __init__(
        self,
        cache: AsyncCache,
        name: str,
        write: Callable[[Sequence[Change]], Awaitable[object]],
        *,
        ttl: Duration,
        batch: int = BATCH_SIZE_DEFAULT,
        interval: Duration = FLUSH_INTERVAL_DEFAULT_S,
        pending_max: int = PENDING_MAX_DEFAULT,
    ) -> None:
        self._cache, self._write = cache, write
        self._intake = _make_intake(cache, name, ttl, batch, interval, pending_max)
        self._journal = self._intake.journal
        self._tasks: TaskGroup | None = None

    async def set(self, key: str, value: Any, *, tags: Iterable[str] = ()) -> None:
        """Cache a value and queue it for writing. See :meth:`WriteBehind.set`."""
        await self._cache.run(self._intake.accept(key, value, tags))
        self._cache.drop_copies([key])

    async def recovered(self) -> Sequence[Change]:
        """Return the changes that a writer has set aside. See :meth:`WriteBehind.recovered`."""
        return await self._cache.run(self._journal.recovered_changes())

    async def write_recovered(self) -> None:
        """Queue the recovered changes for writing. They overwrite any newer rows."""
        await self._cache.run(self._journal.recovered.resubmit())

    async def discard_recovered(self) -> None:
        """Delete the recovered changes without writing them."""
        await self._cache.run(self._journal.recovered.discard())

    async def _run_flush_loop(self) -> None:
        await self._cache.run(self._journal.run_flush_loop(), lambda: self._write(self._journal.batch))

    async def __aenter__(self) -> Self:
        self._journal.closing = False
        self._tasks = await anyio.create_task_group().__aenter__()
        self._tasks.start_soon(self._run_flush_loop)
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        """Flush the remaining changes. Raises WriteBehindError if they cannot be written."""
        self._journal.closing = True
        assert self._tasks is not None
        await self._tasks.__aexit__(None, None, None)
        await self._cache.run(self._journal.finish())


def _make_intake(
    cache: Cache | AsyncCache, name: str, ttl: Duration, batch: int, interval: Duration, pending_max: int
) -> ChangeIntake:
    key, codec = f"{cache.prefix}journal:{name}", cache.store.values.codec
    journal = Journal(key, codec, cache._driver.waiters, batch, interval, pending_max, cache.prefix)
    intake = ChangeIntake(journal, cache.store, to_milliseconds(ttl, "ttl"))
    cache._set_default_outage("raise")
    return intake

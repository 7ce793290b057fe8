"""Caching in front of a real database: invalidation on commit, write-through and write-behind."""

import contextlib
import functools
import logging
import multiprocessing
import sqlite3
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import anyio
import pytest
from client_servers.valkey import StandaloneValkey
from support.ports import free_port
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster, ClusterError, TryAgainError
from pycluster.client.errors import UsageError, maybe_executed
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import (
    AsyncCache,
    AsyncChanges,
    AsyncWriteBehind,
    AsyncWriteThrough,
    Cache,
    Change,
    Changes,
    JournalFullError,
    PendingChangeError,
    SerializationError,
    StaleCacheError,
    UnreadableValueError,
    WriteBehind,
    WriteBehindError,
    WriteThrough,
)
from pycluster.client.patterns.cache.unwritten import settle
from pycluster.client.patterns.steps.steps import Steps
from pycluster.client.patterns.writing.intake import ChangeIntake
from pycluster.client.patterns.writing.journal import Journal

pytestmark = pytest.mark.extended


class Database:
    """An SQLite key-value table."""

    def __init__(self, path: Path) -> None:
        self._path = path
        with self.connect() as connection:
            connection.execute("CREATE TABLE rows (key TEXT PRIMARY KEY, value INT)")

    def connect(self) -> sqlite3.Connection:
        connection = sqlite3.connect(self._path, timeout=20)
        connection.execute("PRAGMA synchronous = OFF")  # slow fsyncs would outlast the patterns' locks
        return connection

    def read(self, key: str) -> int | None:
        with self.connect() as connection:
            row = connection.execute("SELECT value FROM rows WHERE key = ?", (key,)).fetchone()
        return row[0] if row else None

    def write(self, key: str, value: int) -> None:
        with self.connect() as connection:
            connection.execute("REPLACE INTO rows VALUES (?, ?)", (key, value))

    def write_all(self, changes: Sequence[Change]) -> None:
        with self.connect() as connection:
            rows = [(change.key, change.value) for change in changes]
            connection.executemany("REPLACE INTO rows VALUES (?, ?)", rows)


@pytest.fixture
def database(tmp_path: Path) -> Database:
    return Database(tmp_path / "rows.sqlite")


def test_changes_block_invalidates_the_cache_only_after_the_commit(
    address: tuple[str, int], database: Database
) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)

        @cache.cached(ttl=60, key="row:{key}", tags=["rows"])
        def row(key: str) -> int | None:
            return database.read(key)

        assert row("a") is None
        with Changes(cache) as changes, database.connect() as connection:
            connection.execute("INSERT INTO rows VALUES ('a', 1)")
            changes.delete("row:a")
            assert row("a") is None
        assert row("a") == 1

        def fail() -> None:
            with Changes(cache) as changes, database.connect() as connection:
                connection.execute("UPDATE rows SET value = 2")
                changes.invalidate("rows")
                raise KeyError

        with pytest.raises(KeyError):
            fail()
        assert cache.get("row:a") == 1  # rolled back, and still cached

        changes = Changes(cache)
        database.write("a", 3)
        changes.invalidate("rows")
        changes.apply()
        assert row("a") == 3


def test_failed_invalidation_raises_stale_cache_error(database: Database) -> None:
    with StandaloneValkey() as valkey, Cluster(*valkey.address, timeout_s=5, retries_max=0) as cluster:
        cache = Cache(cluster)
        cache.set("row:a", 1, 60)
        valkey.server.stop()
        changes = Changes(cache)
        changes.delete("row:a")
        with pytest.raises(StaleCacheError, match=f"stale values for {describe_key('row:a')}") as caught:
            changes.apply()
        assert caught.value.names == ("row:a",)
        with pytest.raises(StaleCacheError):
            WriteThrough(cache, database.write, 60).set("b", 5)
        assert database.read("b") == 5


def test_write_through_keeps_cache_and_database_consistent(
    address: tuple[str, int], database: Database
) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)
        rows = WriteThrough(cache, database.write, 60)
        rows.set("once", 7)
        assert (cache.get("once"), database.read("once")) == (7, 7)

        read = functools.partial(cache.get_or_load, "many", lambda: database.read("many"), 60)
        with ThreadPoolExecutor(6) as pool:
            for number in range(40):
                pool.submit(rows.set, "many", number)
                pool.submit(read)
        assert read() == database.read("many")

        def fail(key: str, value: int) -> None:
            raise sqlite3.OperationalError("database or disk is full")

        with pytest.raises(sqlite3.OperationalError):
            WriteThrough(cache, fail, 60).set("once", 8)
        assert cache.get("once") is None
        with pytest.raises(SerializationError):
            WriteThrough[Any](cache, database.write, 60).set("once", {1})
        assert database.read("once") == 7


def test_write_behind_flushes_in_batches_and_in_order(scripted: tuple[str, int], database: Database) -> None:
    batches: list[int] = []

    def write(changes: Sequence[Change]) -> None:
        batches.append(len(changes))
        database.write_all(changes)

    with Cluster(*scripted) as cluster:
        cache = Cache(cluster)
        with (
            WriteBehind(cache, "rows", write, ttl=60, interval=1) as first,
            WriteBehind(cache, "rows", write, ttl=60, interval=1) as second,
        ):
            for number in range(300):
                (first, second)[number % 2].set(f"row{number % 30}", number)
            assert cache.get("row29") == 299
        assert [database.read(f"row{number}") for number in range(30)] == list(range(270, 300))
        assert sum(batches) < 300
        assert cluster.execute("XLEN", "journal:rows") == 0
    assert not [thread for thread in threading.enumerate() if thread.name == "pycluster-write-behind"]


def test_write_behind_set_after_exit_warns_and_is_flushed_on_reentry(
    scripted: tuple[str, int], database: Database, caplog: pytest.LogCaptureFixture
) -> None:
    with Cluster(*scripted) as cluster:
        write_behind = WriteBehind(Cache(cluster), "ended", database.write_all, ttl=60)
        with write_behind:
            write_behind.set("ended", 1)
        assert "after the with block" not in caplog.text
        write_behind.set("ended", 2)
        assert "after the with block" in caplog.text
        assert database.read("ended") == 1
        with write_behind:
            pass
        assert database.read("ended") == 2


def test_journal_of_a_killed_process_is_flushed_by_the_next_process(
    scripted: tuple[str, int], database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    writing = multiprocessing.get_context("fork").Event()

    def work() -> None:
        monkeypatch.setattr("pycluster.client.patterns.writing.journal.LOCK_TTL_S", 1.0)

        def hang(_: object) -> None:
            writing.set()
            threading.Event().wait()

        with (
            Cluster(*scripted) as cluster,
            WriteBehind(Cache(cluster), "killed", hang, ttl=60, interval=0) as write_behind,
        ):
            write_behind.set("left", 7)

    worker = multiprocessing.get_context("fork").Process(target=work)
    worker.start()
    writing.wait()
    worker.kill()
    worker.join()
    with Cluster(*scripted) as cluster, WriteBehind(Cache(cluster), "killed", database.write_all, ttl=60):
        pass
    assert database.read("left") == 7


def test_concurrent_write_behind_keeps_cache_and_database_consistent(
    scripted: tuple[str, int], database: Database
) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster)
        write_behind = WriteBehind(cache, "same", database.write_all, ttl=60, interval=0)
        with write_behind, ThreadPoolExecutor(8) as pool:
            done = [pool.submit(write_behind.set, f"same{number % 3}", number) for number in range(300)]
            assert [one.result() for one in done] == [None] * 300
        for number in range(3):
            assert cache.get(f"same{number}") == database.read(f"same{number}")


def interrupted(steps: Steps[None], meanwhile: Callable[[], None], after_steps: int = 1) -> Steps[None]:
    """Run `steps`, and call `meanwhile` after the first `after_steps` steps."""
    reply = None
    for _ in range(after_steps):
        reply = yield steps.send(reply)
    meanwhile()
    with contextlib.suppress(StopIteration):
        while True:
            reply = yield steps.send(reply)


def test_delayed_cache_update_does_not_overwrite_a_newer_change(
    scripted: tuple[str, int],
) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster, prefix="late:")
        journal = Journal("late:journal", cache.store.values.codec, cache._driver.waiters, 100, 1, 100)
        intake = ChangeIntake(journal, cache.store, 60_000)
        earlier, later = intake.accept("a", 1, ()), intake.accept("a", 2, ())
        cache.run(interrupted(earlier, lambda: cache.run(later)))
        assert cache.get("a") == 2
        cache.run(intake.accept("a", 3, ()))
        assert cache.get("a") == 3


@pytest.mark.parametrize(
    ("after_steps", "is_superseded", "expected"),
    [
        (1, False, (1, 1)),
        (1, True, (None, 2)),
        (2, False, (None, 1)),
        (2, True, (None, 2)),
        (3, True, (None, 2)),
    ],
)
def test_stalled_set_caches_its_value_only_if_no_later_change_was_written(
    scripted: tuple[str, int], database: Database, after_steps: int, is_superseded: bool, expected: object
) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster, prefix=f"stalled:{after_steps}:{is_superseded}:")
        rows = WriteBehind(cache, "rows", database.write_all, ttl=600, interval=0)

        def meanwhile() -> None:
            if is_superseded:
                rows.set("a", 2)
            with rows:
                pass
            cache.delete("a")

        cache.run(interrupted(rows._intake.accept("a", 1, ()), meanwhile, after_steps))
        assert (cache.get("a"), database.read("a")) == expected
        assert cluster.ttl(cache.prefix + "a") <= 600


def test_unwritten_value_outlives_its_ttl(scripted: tuple[str, int], database: Database) -> None:
    database.write("a", 1)
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster, prefix="outlives:")
        rows = WriteBehind(cache, "rows", database.write_all, ttl=0.001)
        rows.set("a", 2)
        cache.set("later", 1, 0.002)
        wait_until(lambda: cache.get("later") is None, "the TTL to pass")
        assert cache.get_or_load("a", lambda: database.read("a"), 60) == 2
        with rows:
            pass
        assert (cache.get("a"), database.read("a")) == (None, 2)


def test_unwritten_value_neither_expires_nor_is_deleted(
    scripted: tuple[str, int], database: Database
) -> None:
    database.write("a", 1)
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster, prefix="kept:")
        rows = WriteBehind(cache, "rows", database.write_all, ttl=600)
        rows.set("a", 2)
        assert (cache.delete("a"), cluster.ttl("kept:a")) == (1, -1)
        assert cache.get_or_load("a", lambda: database.read("a"), 60) == 2
        with rows:
            pass
        assert (cluster.exists("kept:a", "{kept:a}:journal"), database.read("a")) == (0, 2)


def test_unreadable_unwritten_value_raises_until_it_is_written(
    scripted: tuple[str, int], database: Database
) -> None:
    database.write("a", 1)
    with Cluster(*scripted) as cluster:
        writer, reader = (Cache(cluster, prefix="pickled:", serializer=one) for one in ("pickle", "json"))
        rows = WriteBehind(writer, "rows", database.write_all, ttl=600)
        rows.set("a", 2)
        with pytest.raises(UnreadableValueError, match=r"pickled:\.\.\.#\w+ has a write-behind value"):
            reader.get_or_load("a", lambda: database.read("a"), 60)
        with pytest.raises(UnreadableValueError, match=r"pickled:\.\.\.#\w+ has a write-behind value"):
            reader.get_or_load_many(["a"], lambda _: {"a": database.read("a")}, 60)
        assert writer.get("a") == 2
        with rows:
            pass
        assert reader.get_or_load("a", lambda: database.read("a"), 60) == 2


def test_cache_with_write_behind_reads_no_old_row_in_an_outage_unless_allowed() -> None:
    with Cluster("127.0.0.1", free_port(), retries_max=0) as cluster:
        default, allowing = Cache(cluster), Cache(cluster, outage="allow")
        row = default.cached(60)(lambda: "old")
        assert row() == "old"
        for cache in (default, allowing):
            WriteBehind(cache, "rows", lambda _: None, ttl=60)
        for read in (row, lambda: default.get("a"), lambda: default.get_or_load("a", lambda: "old", 60)):
            with pytest.raises(ClusterError):
                read()
        assert allowing.get_or_load("a", lambda: "old", 60) == "old"


def test_outage_raise_never_falls_back_to_the_database() -> None:
    with Cluster("127.0.0.1", free_port(), retries_max=0) as cluster:
        strict = Cache(cluster, outage="raise")
        reads: list[Callable[[], object]] = [
            lambda: strict.get("a"),
            lambda: strict.get_or_load("a", lambda: "old", 60),
            lambda: strict.get_or_load_many(["a"], lambda _: {"a": "old"}, 60),
        ]
        for is_breaker_open in (False, True):
            assert cluster.breaker.is_open == is_breaker_open
            for read in reads:
                with pytest.raises(ClusterError):
                    read()
            assert Cache(cluster).get_or_load("a", lambda: "old", 60) == "old"
        with pytest.raises(UsageError, match="allow, raise"):
            Cache(cluster, outage="refuse")  # type: ignore[arg-type]


def test_delete_runs_a_script_only_for_keys_without_an_expiry(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster, prefix="native:")
        cache.set("cached", 1, 600)
        cluster.set("native:foreign", 1)
        WriteBehind(cache, "rows", len, ttl=600).set("unwritten", 2)
        steps = cache.store.delete(["cached", "missing", "foreign", "unwritten"])
        scripted_keys: list[object] = []

        def record() -> Steps[int]:
            replies = None
            try:
                while True:
                    step: Any = steps.send(replies)
                    scripted_keys.extend(one.key for one in step.requests if one.args[0] == "EVALSHA")
                    replies = yield step
            except StopIteration as stop:
                return int(stop.value)

        assert cache.run(record()) == 3
        assert scripted_keys == ["native:foreign", "native:unwritten"]
        assert (cluster.exists("native:cached", "native:foreign"), cache.get("unwritten")) == (0, 2)


@pytest.mark.parametrize("size", [1, 1_100_000])
def test_set_replaces_an_unwritten_value_and_expires_only_after_the_write(
    scripted: tuple[str, int], size: int
) -> None:
    with Cluster(*scripted) as cluster:
        cache, value = Cache(cluster, prefix=f"replaced:{size}:", compress_above=None), "x" * size
        rows = WriteBehind(cache, "rows", len, ttl=60)
        for key, ttl in (("brief", 0.001), ("long", 600)):
            rows.set(key, "older", tags=["first"])
            cache.set(key, value, ttl, tags=["second", "third"])
            assert cluster.ttl(cache.prefix + key) == -1
        cache.set("later", 1, 0.002)
        wait_until(lambda: cache.get("later") is None, "the TTL to pass")
        assert cache.get("brief") == cache.get("long") == value
        with rows:
            pass
        assert (cache.get("brief"), cache.get("long")) == (None, value)
        assert 60 < cluster.ttl(cache.prefix + "long") <= 600


def test_write_through_saves_only_after_a_pending_change(
    scripted: tuple[str, int], database: Database
) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster, prefix="ordered:")
        rows = WriteBehind(cache, "rows", database.write_all, ttl=600)
        impatient = WriteThrough(cache, database.write, 600, save_timeout=0.01)
        rows.set("a", 1)
        stored = cluster.get("ordered:a")
        with pytest.raises(PendingChangeError, match=describe_key("ordered:a")):
            impatient.set("a", 2)
        assert (cluster.get("ordered:a"), database.read("a")) == (stored, None)

        # A writer that dies at this point leaves the change in the journal, to be written again.
        ((entry_id, _),) = cluster.xrange("ordered:journal:rows")
        time_ms, number = map(int, entry_id.split(b"-"))
        cache.run(settle({"ordered:a": (time_ms, number)}, is_retired=False))
        with pytest.raises(PendingChangeError):
            impatient.set("a", 2)

        with rows:
            WriteThrough(cache, database.write, 600, save_timeout=600).set("a", 2)
        assert database.read("a") == cache.get_or_load("a", lambda: database.read("a"), 60) == 2

        rows.set("lost", 1)
        cluster.delete("ordered:journal:rows")
        WriteThrough(cache, database.write, 600).set("lost", 2)
        assert database.read("lost") == cache.get("lost") == 2


def test_write_through_keeps_a_change_that_arrives_during_its_save(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster, prefix="during:")
        rows = WriteBehind(cache, "rows", len, ttl=600)
        WriteThrough[int](cache, lambda key, _: rows.set(key, 2), 600).set("a", 1)
        assert cache.get("a") == 2


@pytest.mark.parametrize("failing_step", range(5))
def test_write_behind_error_reports_whether_the_change_is_in_the_journal(
    scripted: tuple[str, int], failing_step: int
) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster, prefix=f"failing:{failing_step}:")
        steps = WriteBehind(cache, "rows", len, ttl=600)._intake.accept("a", 1, ["tag"])

        def fail() -> Steps[None]:
            step = next(steps)
            for _ in range(failing_step):
                step = steps.send((yield step))
            steps.throw(TryAgainError("TRYAGAIN"))

        with pytest.raises((TryAgainError, StaleCacheError)) as caught:
            cache.run(fail())
        assert maybe_executed(caught.value) == bool(cluster.xlen(cache.prefix + "journal:rows"))


def test_value_of_a_lost_change_is_not_served_after_its_ttl(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster, prefix="lost:")
        WriteBehind(cache, "rows", print, ttl=0.001).set("a", 2)
        cluster.delete("lost:journal:rows")
        wait_until(lambda: cache.get("a") is None, "the TTL to pass")
        assert cluster.exists("lost:a", "{lost:a}:journal") == 0


def test_superseded_value_of_a_stalled_set_is_never_served(
    scripted: tuple[str, int], database: Database
) -> None:
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster, prefix="superseded:")
        rows = WriteBehind(cache, "rows", database.write_all, ttl=600, interval=0)

        def supersede() -> None:
            with rows:
                rows.set("a", 2)
            cache.delete("a")

        def read() -> None:
            assert cluster.exists("superseded:a")
            assert cache.get_or_load("a", lambda: database.read("a"), 60) == 2

        cache.run(interrupted(interrupted(rows._intake.accept("a", 1, ()), supersede), read, after_steps=2))
        assert cache.get("a") == 2


def test_write_behind_loses_nothing_while_the_database_disk_is_full(
    scripted: tuple[str, int], database: Database, caplog: pytest.LogCaptureFixture
) -> None:
    full = threading.Event()
    full.set()

    def write(changes: Sequence[Change]) -> None:
        if full.is_set():
            raise sqlite3.OperationalError("database or disk is full")
        database.write_all(changes)

    caplog.set_level(logging.WARNING)
    with Cluster(*scripted) as cluster:
        cache = Cache(cluster)
        write_behind = WriteBehind(cache, "full", write, ttl=60, interval=0, pending_max=5)

        def fill() -> None:
            with write_behind:
                for number in range(5):
                    write_behind.set(f"full{number}", number)
                wait_until(lambda: "disk is full" in caplog.text, "the first failure")
                with pytest.raises(JournalFullError, match="5 changes are waiting"):
                    write_behind.set("full5", 5)
                assert cache.get("full5") is None

        with pytest.raises(WriteBehindError, match=r"5 changes could not be written.*disk is full"):
            fill()
        full.clear()
        with write_behind:
            wait_until(
                lambda: database.read("full4") == 4 and cluster.xlen("journal:full") == 0,
                "the journal to be flushed after the disk has space again",
            )
            write_behind.set("full5", 5)
        assert database.read("full5") == 5


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_database_patterns_work_with_the_async_client(scripted: tuple[str, int], backend: str) -> None:
    written: dict[str, Any] = {}

    async def save(key: str, value: int) -> None:
        written[key] = value

    async def save_all(changes: Sequence[Change]) -> None:
        written.update({change.key: change.value for change in changes})

    async def main() -> None:
        async with AsyncCluster(*scripted) as cluster:
            cache = AsyncCache(cluster, prefix=backend)
            await AsyncWriteThrough(cache, save, 60).set("a", 1)
            assert (await cache.get("a"), written) == (1, {"a": 1})
            async with AsyncChanges(cache) as changes:
                changes.delete("a")
            assert await cache.get("a") is None
            async with AsyncWriteBehind(cache, "rows", save_all, ttl=60, interval=0) as write_behind:
                await write_behind.set("b", 2)
                assert await cache.get("b") == 2
            assert written == {"a": 1, "b": 2}

    anyio.run(main, backend=backend)


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_next_writer_flushes_changes_left_by_a_cancelled_writer(
    scripted: tuple[str, int], backend: str
) -> None:
    written: dict[str, Any] = {}

    async def save_all(changes: Sequence[Change]) -> None:
        written.update({change.key: change.value for change in changes})

    async def main() -> None:
        hanging = anyio.Event()

        async def hang(changes: Sequence[Change]) -> None:
            hanging.set()
            await anyio.sleep_forever()

        async with AsyncCluster(*scripted) as cluster:
            cache = AsyncCache(cluster, prefix=f"cancelled-{backend}")

            async def work() -> None:
                async with AsyncWriteBehind(cache, "rows", hang, ttl=60, interval=0) as write_behind:
                    await write_behind.set("a", 1)
                    await anyio.sleep_forever()

            async with anyio.create_task_group() as group:
                group.start_soon(work)
                await hanging.wait()
                group.cancel_scope.cancel()
            async with AsyncWriteBehind(cache, "rows", save_all, ttl=60, interval=0) as write_behind:
                await write_behind.set("b", 2)
        assert written == {"a": 1, "b": 2}

    anyio.run(main, backend=backend)

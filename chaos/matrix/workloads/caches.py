"""Tagged caches and penetration guards. Their keys are not protected from eviction."""

import threading
from concurrent.futures import ThreadPoolExecutor, wait

from pycluster.chaos.matrix.invariants import CachedRow, GrowingSet
from pycluster.chaos.matrix.workloads.base import Circumstances, NoProgressError, Workload
from pycluster.client.patterns import Cache, PenetrationGuard

TTL_S = 3_600
ROWS = 6
CLEAR_SHARE = 0.25
"""The share of the steps that also clear a function, which scans all keys."""
JOIN_S = 0.05
"""How long a second caller gets to join a load that is in progress."""
LOAD_TIMEOUT_S = 30.0


class TaggedCaches(Workload):
    """Cached rows that are updated and invalidated by tag or `clear`, also while an older load is running."""

    def prepare(self) -> None:
        self._cache = Cache(self.connect(), prefix=f"{self.name}:")
        self._rows = {f"row:{number}": CachedRow() for number in range(ROWS)}
        self._threads = self.resources.enter_context(ThreadPoolExecutor(2))
        self._cleared = CachedRow()
        self._function = self._cache.cached(TTL_S, key="cleared:{number}")(self._load_cleared)
        self._read_all()

    def step(self) -> None:
        key, row = self.rng.choice([*self._rows.items()])
        with row.updating():
            self._cache.invalidate(key)
        hits = self._cache.counts.hits
        self._read(key)
        self._read(key)
        if self._cache.counts.hits == hits:
            raise NoProgressError("a value was not cached")
        if self.rng.random() < CLEAR_SHARE:
            self._clear()

    def verify(self, circumstances: Circumstances) -> None:
        self._read_all()
        self._clear()
        self._invalidate_during_load(keep=True)
        self._invalidate_during_load(keep=False)

    def _read_all(self) -> None:
        for key in self._rows:
            self._read(key)
        for number in range(ROWS):
            self._cleared.check(self._function(number))

    def _load_cleared(self, number: int) -> int:  # it spreads the results over the shards
        return self._cleared.version

    def _clear(self) -> None:
        with self._cleared.updating():
            self._function.clear()
        self._read_all()

    def _read(self, key: str) -> None:
        row = self._rows[key]
        row.check(self._cache.get_or_load(key, lambda: row.version, TTL_S, tags=[key]))

    def _invalidate_during_load(self, *, keep: bool) -> None:
        key, row = f"slow:{self.unique()}", CachedRow()
        has_read, may_return = threading.Event(), threading.Event()

        def load() -> int:
            version = row.version
            has_read.set()
            may_return.wait(LOAD_TIMEOUT_S)
            return version

        def read() -> int:
            return self._cache.get_or_load(key, load, TTL_S, tags=[key], keep=lambda _: keep)

        try:
            first = self._threads.submit(read)
            if not has_read.wait(LOAD_TIMEOUT_S):
                raise NoProgressError("a loader was not called")
            with row.updating():
                self._cache.invalidate(key)
            second = self._threads.submit(read)
            wait([second], JOIN_S)
        finally:
            may_return.set()
        first.result()
        row.check(second.result())


class Guards(Workload):
    """A penetration guard, which must not rule out an ID that another client has added."""

    needs_admin = True  # INFO
    pause_s = 0.8

    def prepare(self) -> None:
        self._ids = GrowingSet("guarded IDs")
        reader, writer = self.connect(), self.connect()
        # Connect first, because a cache allows less time for a handshake, and a retry has new clients.
        reader.dbsize()
        writer.dbsize()
        self._cache = Cache(reader, prefix=f"{self.name}:")
        self._reader = PenetrationGuard(self._cache, "ids", capacity=10_000)
        self._writer = PenetrationGuard(Cache(writer, prefix=f"{self.name}:"), "ids", capacity=10_000)
        if not self._writer.rebuild(list) or self._load(["absent"]):
            raise NoProgressError("the guard rules out nothing")

    def step(self) -> None:
        new = self.unique()
        with self._ids.adding(new):
            self._writer.add(new)
        ids = sorted({new, self.rng.choice(sorted(self._ids.acknowledged))})
        self._ids.check(self._load(ids), required=ids)
        if not self._writer.is_ready():
            self._writer.rebuild(lambda: list(self._ids.attempted))

    def verify(self, circumstances: Circumstances) -> None:
        self._ids.check(self._load(sorted(self._ids.acknowledged)))

    def _load(self, ids: list[str]) -> list[str]:
        """Return the IDs that reach the loader. The keys are new, because a hit bypasses the guard."""
        loaded = self._cache.get_or_load_many(
            ids,
            lambda missing: dict.fromkeys(missing, 1),
            TTL_S,
            key=f"{self.unique()}:{{}}",
            guard=self._reader,
        )
        return [each for each, value in loaded.items() if value]

"""All patterns under load during failovers and slot migrations: no wrong results, and only typed errors."""

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence

import attrs
import pytest
from client_servers.valkey import ValkeyCluster
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.client import Cluster, ClusterError, key_slot
from pycluster.client.patterns import (
    Cache,
    Change,
    Lock,
    LockError,
    NearCache,
    SlidingWindow,
    SpreadKeys,
    WriteBehind,
)
from pycluster.supervisor.testing.local_cluster import LocalCluster

ROWS = 4
JOBS = ("read", "lock", "limit", "spread", "change")
BUSY_KEYS = ("faults-lock", "faults:row0", "journal:faults")


@attrs.define
class Workload:
    """A workload that runs during fault injection and records its results."""

    cluster: Cluster[bytes]
    near: NearCache
    lock_ttl_s: float = 10
    done: Counter[str] = attrs.field(factory=Counter)
    errors: list[str] = attrs.field(factory=list)
    tokens: list[int] = attrs.field(factory=list)
    inside: int = 0
    written: dict[str, int] = attrs.field(factory=dict)
    accepted: dict[str, int] = attrs.field(factory=dict)
    stop: threading.Event = attrs.field(factory=threading.Event)

    def write(self, changes: Sequence[Change]) -> None:
        for change in changes:
            self.written[change.key] = change.value

    def run(self, inject_faults: Callable[[], None]) -> None:
        """Run all jobs concurrently until `inject_faults` has returned and each job has made progress
        since.
        """
        jobs = [self._read, self._read, self._lock, self._lock, self._limit, self._spread]
        threads = [threading.Thread(target=self._repeat, args=(job,)) for job in jobs]
        with WriteBehind(Cache(self.cluster), "faults", self.write, ttl=60, interval=0) as write_behind:
            threads.append(threading.Thread(target=self._repeat, args=(lambda: self._change(write_behind),)))
            for thread in threads:
                thread.start()
            try:
                inject_faults()
                before = Counter(self.done)
                wait_until(
                    lambda: all(self.done[name] > before[name] for name in JOBS), "every job to make progress"
                )
            finally:
                self.stop.set()
                for thread in threads:
                    thread.join()

    def _repeat(self, job: Callable[[], None]) -> None:
        while not self.stop.is_set():
            try:
                job()
            except ClusterError as exc:  # a typed error is acceptable; the next iteration retries
                self.done[f"failed: {type(exc).__name__}"] += 1
                continue
            except Exception as exc:
                self.errors.append(repr(exc))
                return

    def _read(self) -> None:
        cache = Cache(self.cluster, prefix="faults:", near=self.near)
        for row in range(ROWS):
            value = cache.get_or_load(f"row{row}", lambda row=row: [row], 0.2, stale=1, tags=[f"t{row}"])  # type: ignore[misc]
            assert value == [row]
        self.done["read"] += 1
        cache.invalidate(f"t{self.done['read'] % ROWS}")

    def _lock(self) -> None:
        try:
            with Lock(self.cluster, "faults-lock", ttl=self.lock_ttl_s, wait=5) as held:
                self.tokens.append(held.token)
        except LockError:
            self.done["locks lost or late"] += 1
            return
        self.done["lock"] += 1

    def _limit(self) -> None:
        SlidingWindow(self.cluster, "faults", limit=100, period=0.1).allow(str(self.done["limit"] % 7))
        self.done["limit"] += 1

    def _spread(self) -> None:
        keys = SpreadKeys(self.cluster, copies=4)
        keys.set("spread", 1, 60)
        assert keys.get("spread") in (b"1", None)
        self.done["spread"] += 1

    def _change(self, write_behind: WriteBehind) -> None:
        number = self.done["change"] + 1
        write_behind.set(f"k{number % 5}", number)
        self.accepted[f"k{number % 5}"] = number
        self.done["change"] = number


@pytest.fixture(autouse=True)
def _real_outage_budget(restore_outage_budget: Callable[[], None]) -> None:
    restore_outage_budget()


@pytest.fixture
def local_cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=6, replicas=1) as cluster:
        yield cluster


def test_patterns_stay_correct_while_primaries_are_killed(local_cluster: LocalCluster) -> None:
    with (
        Cluster(*local_cluster.address, timeout_s=5) as cluster,
        NearCache(cluster, hot_reads=0, bound=0.5) as near,
    ):
        work = Workload(cluster, near, lock_ttl_s=1)  # a failover can lose a release

        def kill() -> None:
            for key in BUSY_KEYS:
                local_cluster.kill(cluster.primary_of(key).port)
                local_cluster.wait_serving()
                time.sleep(0.3)  # let the workload run between kills

        work.run(kill)
    assert work.errors == []
    assert len(set(work.tokens)) == len(work.tokens)


@pytest.mark.extended
def test_patterns_stay_correct_during_pycluster_slot_migration(local_cluster: LocalCluster) -> None:
    command_line = CommandLine(local_cluster.directory)
    with Cluster(*local_cluster.address) as cluster, NearCache(cluster, hot_reads=0, bound=0.5) as near:
        work = Workload(cluster, near)

        def move() -> None:
            slots = ",".join(str(key_slot(key.encode())) for key in BUSY_KEYS)
            for target in cluster.primaries[:2]:
                command_line.succeed("move-slots", slots, "--to", str(target.port))

        work.run(move)
    assert work.errors == []
    assert work.tokens == sorted(set(work.tokens))
    assert work.written == work.accepted  # no node was killed, so no write may be lost


def test_patterns_stay_correct_during_valkey_slot_migration(valkey_cluster: ValkeyCluster) -> None:
    with Cluster(*valkey_cluster.address) as cluster, NearCache(cluster, hot_reads=0, bound=0.5) as near:
        work = Workload(cluster, near)

        def move() -> None:
            for key in BUSY_KEYS:
                slot = key_slot(key.encode())
                source = valkey_cluster.owner(slot)
                target = valkey_cluster.other_primary(source)
                for exporter, importer in ((source, target), (target, source)):
                    valkey_cluster.begin_migration(slot, exporter, importer)
                    valkey_cluster.migrate_keys(slot, exporter, importer)
                    valkey_cluster.finish_migration(slot, exporter, importer)

        work.run(move)
    assert work.errors == []
    assert work.tokens == sorted(set(work.tokens))
    assert work.written == work.accepted  # no node was killed, so no write may be lost

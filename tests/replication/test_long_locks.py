"""A long lock waits until it is durable, and a possible loss refuses every lock for ten seconds."""

import os
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial

import anyio
import pytest
from replication.served_engine import HOST, PlainEngine
from replication.servers import StartPeer
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.client import AsyncCluster, Cluster, LockTimeoutError, LockUnavailableError, NoAckError
from pycluster.client.patterns import AsyncLock, Cache, Change, Lock, WriteBehind
from pycluster.client.patterns.django.lock import CacheLock
from pycluster.cluster.last_loss import LOCK_DELAY_MS
from pycluster.runtime import clock
from pycluster.shared_state.heartbeat_page import HeartbeatPage

SILENT_REPLICA = "b" * 40
DAY_S = 86_400

type Prepare = Callable[[Cluster[bytes], float], Callable[[], object]]


@pytest.fixture
def node() -> Iterator[PlainEngine]:
    with PlainEngine("a") as served:
        set_in_sync(served)
        with served.client() as client:
            client.execute_command("CLIENT", "CONSISTENCY", "ACKNOWLEDGED")  # creates the stream
        yield served


@pytest.fixture
def cluster(node: PlainEngine) -> Iterator[Cluster[bytes]]:
    with Cluster(HOST, node.port, timeout_s=WAIT_TIMEOUT_S) as client:
        yield client


def set_in_sync(node: PlainEngine, *run_ids: str) -> None:
    node.call(lambda engine: engine.set_in_sync_replicas(run_ids))


def set_loss(node: PlainEngine, age_ms: int) -> None:
    node.call(lambda engine: engine.set_last_loss(clock.unix_ms() - age_ms, 0))


def wait_for_polls(node: PlainEngine) -> None:
    with node.client() as client:
        wait_until(
            lambda: client.info("commandstats").get("cmdstat_pexpiretime", {}).get("calls", 0) > 3,
            "the lock to poll its checkpoint",
        )


def async_acquisition(cluster: Cluster[bytes], ttl_s: float, *, is_plain: bool) -> Callable[[], object]:
    async def acquire() -> object:
        async with AsyncCluster(HOST, cluster.primaries[0].port, timeout_s=WAIT_TIMEOUT_S) as client:
            if is_plain:
                return await client.lock("lock", timeout=ttl_s, blocking_timeout=0.05, sleep=0.01).acquire()
            return await AsyncLock(client, "lock", ttl=ttl_s, wait=0.05).acquire()

    return partial(anyio.run, acquire)


def plain_extension(cluster: Cluster[bytes], ttl_s: float) -> Callable[[], object]:
    lock = cluster.lock("lock", timeout=9, thread_local=False)
    assert lock.acquire()
    return partial(lock.extend, ttl_s - 9)


ACQUISITIONS: dict[str, Prepare] = {
    "Lock": lambda cluster, ttl_s: Lock(cluster, "lock", ttl=ttl_s, wait=0).acquire,
    "AsyncLock": partial(async_acquisition, is_plain=False),
    "plain": lambda cluster, ttl_s: cluster.lock("lock", timeout=ttl_s, blocking=False).acquire,
    "async plain": partial(async_acquisition, is_plain=True),
    "Django": lambda cluster, ttl_s: CacheLock(cluster, "lock", False, ttl=ttl_s, renew=False).acquire,
}
EXTENSIONS: dict[str, Prepare] = {
    "extension": lambda cluster, ttl_s: partial(Lock(cluster, "lock").acquire().extend, ttl_s, True),
    "plain extension": plain_extension,
}
GRANTS = ACQUISITIONS | EXTENSIONS


@pytest.mark.parametrize("name", GRANTS)
def test_short_lock_waits_for_no_local_replica(node: PlainEngine, cluster: Cluster[bytes], name: str) -> None:
    set_in_sync(node, SILENT_REPLICA)
    assert GRANTS[name](cluster, 10)()


@pytest.mark.parametrize("name", GRANTS)
def test_long_lock_waits_for_an_in_sync_replica(
    node: PlainEngine, cluster: Cluster[bytes], name: str
) -> None:
    set_in_sync(node, SILENT_REPLICA)
    with ThreadPoolExecutor(1) as threads:
        result = threads.submit(GRANTS[name](cluster, 15))
        wait_for_polls(node)
        assert not result.done()
        set_in_sync(node)
        assert result.result(timeout=WAIT_TIMEOUT_S)


@pytest.mark.parametrize("name", GRANTS)
def test_grant_that_is_undone_during_the_wait_is_repeated(
    node: PlainEngine, cluster: Cluster[bytes], name: str
) -> None:
    undo = "redis.call('PEXPIRE', key, 9000)" if name in EXTENSIONS else "redis.call('DEL', key)"
    set_in_sync(node, SILENT_REPLICA)
    with ThreadPoolExecutor(1) as threads, node.client() as other:
        result = threads.submit(GRANTS[name](cluster, DAY_S))
        wait_for_polls(node)
        other.eval(f"for _, key in ipairs(redis.call('KEYS', '*')) do {undo} end", 0)
        set_in_sync(node)
        assert result.result(timeout=WAIT_TIMEOUT_S)
        assert DAY_S - 60 < other.ttl("lock") <= DAY_S


def test_lock_that_does_not_become_durable_is_released(node: PlainEngine) -> None:
    set_in_sync(node, SILENT_REPLICA)
    with Cluster(HOST, node.port, timeout_s=0.3) as client:
        for lock in (client.lock("without a TTL"), Lock(client, "long", ttl=DAY_S)):
            with pytest.raises(NoAckError, match="is not fsynced and on the in-sync replicas"):
                lock.acquire()
        assert not client.exists("without a TTL", "long")


def test_long_lock_starts_an_fsync_and_waits_for_it(start: StartPeer) -> None:
    peer = start(appendonly="yes", appendfsync="no")
    with Cluster(HOST, peer.port, timeout_s=WAIT_TIMEOUT_S) as client:
        assert client.lock("short", timeout=10).acquire()
        short_offset = peer.info["master_repl_offset"]
        assert peer.client.info("persistence")["aof_fsynced_offset"] < short_offset
        assert client.lock("long", timeout=DAY_S).acquire()
        assert peer.client.info("persistence")["aof_fsynced_offset"] > short_offset


def test_replica_without_a_long_lock_is_not_eligible_after_a_crash(
    node: PlainEngine, cluster: Cluster[bytes]
) -> None:
    descriptor = node.call(lambda engine: engine.heartbeat_page())
    with closing(HeartbeatPage(os.getpid(), descriptor)) as page:
        assert cluster.lock("lock", timeout=DAY_S).acquire()
        heartbeat = page.read()
    assert heartbeat.up_to_date_offset == heartbeat.replication_offset > 0


@contextmanager
def replica_link(node: PlainEngine, run_id: str) -> Iterator[Callable[[], None]]:
    """Connect a replica, and yield the function with which it acknowledges the whole stream."""
    with socket.create_connection((HOST, node.port), WAIT_TIMEOUT_S) as link, node.client() as client:
        info = client.info("replication")
        link.sendall(f"REPLCONF pycluster-run {run_id}\r\n".encode())
        assert link.recv(100).startswith(b"+OK")
        link.sendall(f"PSYNC {info['master_replid']} {info['master_repl_offset'] + 1}\r\n".encode())
        assert link.recv(100).startswith(b"+CONTINUE")
        yield lambda: link.sendall(b"REPLCONF ACK %d\r\n" % client.info()["master_repl_offset"])


def test_replica_on_another_host_joins_only_with_every_long_lock(
    node: PlainEngine, cluster: Cluster[bytes]
) -> None:
    def is_confirmed() -> bool:
        return node.call(lambda engine: engine.is_next_remote_set_confirmed())

    with replica_link(node, "b" * 40) as acknowledge_b, replica_link(node, "c" * 40) as acknowledge_c:
        assert cluster.lock("lock", timeout=DAY_S).acquire()
        node.call(lambda engine: engine.set_remote_replicas([], ["b" * 40, "c" * 40]))
        acknowledge_b()
        with node.client() as client:
            wait_until(lambda: client.info()["slave0"]["offset"] > 0, "the acknowledgement")
        assert not is_confirmed()
        acknowledge_c()
        wait_until(is_confirmed, "the second acknowledgement")


@pytest.mark.parametrize("name", ACQUISITIONS)
@pytest.mark.parametrize("ttl_s", [0.5, DAY_S])
def test_possible_loss_refuses_locks_for_ten_seconds_whatever_the_ttl(
    node: PlainEngine, cluster: Cluster[bytes], name: str, ttl_s: float
) -> None:
    acquire = ACQUISITIONS[name](cluster, ttl_s)
    set_loss(node, 1_000)
    with pytest.raises(LockUnavailableError, match=r"is not granted for another [0-9](\.\d+)? s"):
        acquire()
    set_loss(node, LOCK_DELAY_MS)
    assert acquire()


def test_blocking_callers_wait_for_the_end_of_the_delay(node: PlainEngine, cluster: Cluster[bytes]) -> None:
    for lock in (cluster.lock("plain", timeout=DAY_S), Lock(cluster, "lock", ttl=DAY_S)):
        end_ms = clock.unix_ms() + 100
        set_loss(node, LOCK_DELAY_MS - 100)
        assert lock.acquire()
        assert clock.unix_ms() >= end_ms


def test_delay_follows_the_outage_option_and_opens_no_breaker(
    node: PlainEngine, cluster: Cluster[bytes]
) -> None:
    set_loss(node, 0)
    assert Lock(cluster, "lock", wait=0, outage="allow").acquire().token == 0
    with pytest.raises(LockTimeoutError, match="the cluster is unavailable"):
        Lock(cluster, "lock", wait=0, outage="refuse").acquire()
    assert not cluster.breaker.is_open


def test_journal_is_flushed_after_the_delay(node: PlainEngine, cluster: Cluster[bytes]) -> None:
    written: list[Change] = []
    set_loss(node, LOCK_DELAY_MS - 1_300)  # outlasts the writer's first wait for its lock
    with WriteBehind(Cache(cluster), "rows", written.extend, ttl=60, interval=0) as rows:
        rows.set("k", 1)
    assert [change.value for change in written] == [1]

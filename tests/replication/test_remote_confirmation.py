"""Locks and write-behind changes wait for an in-sync replica on another host."""

import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from replication.served_engine import HOST, PlainEngine
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.client import Cluster
from pycluster.client.patterns import Cache, Change, Lock, SlidingWindow, TokenBucket, WriteBehind
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage

SILENT_REPLICA = "b" * 40
GRANT = b"EVAL \"redis.call('set', 'k', 'v') redis.await_replica() return 1\" 1 k\r\n"

type Prepare = Callable[[Cluster[bytes]], Callable[[], object]]


@pytest.fixture
def node() -> Iterator[PlainEngine]:
    with PlainEngine("a") as served:
        served.call(lambda engine: engine.set_in_sync_replicas([]))
        with served.client() as client:
            client.execute_command("CLIENT", "CONSISTENCY", "ACKNOWLEDGED")  # creates the stream
        yield served


@pytest.fixture
def cluster(node: PlainEngine) -> Iterator[Cluster[bytes]]:
    with Cluster(HOST, node.port, timeout_s=WAIT_TIMEOUT_S) as client:
        yield client


def set_remote(node: PlainEngine, *run_ids: str) -> None:
    node.call(lambda engine: engine.set_remote_replicas(run_ids))


def renewal(cluster: Cluster[bytes]) -> Callable[[], object]:
    lock = Lock(cluster, "lock")
    return partial(lock.renew, lock.acquire())


def extension(cluster: Cluster[bytes]) -> Callable[[], object]:
    lock = cluster.lock("lock", timeout=60, thread_local=False)
    assert lock.acquire()
    return lock.reacquire


CALLS: dict[str, Prepare] = {
    "acquire": lambda cluster: Lock(cluster, "lock").acquire,
    "renew": renewal,
    "plain acquire": lambda cluster: cluster.lock("lock").acquire,
    "plain extend": extension,
    "append": lambda cluster: partial(WriteBehind(Cache(cluster), "rows", print, ttl=60).set, "k", 1),
}


@pytest.mark.parametrize("name", CALLS)
def test_call_waits_until_a_silent_replica_has_left_the_in_sync_set(
    node: PlainEngine, cluster: Cluster[bytes], name: str
) -> None:
    call = CALLS[name](cluster)
    set_remote(node, SILENT_REPLICA)
    with ThreadPoolExecutor(1) as threads, node.client() as other:
        changes = other.info("persistence")["rdb_changes_since_last_save"]
        result = threads.submit(call)
        wait_until(lambda: other.info("persistence")["rdb_changes_since_last_save"] > changes, "the write")
        with pytest.raises(TimeoutError):
            result.result(timeout=0.05)
        set_remote(node)
        result.result(timeout=WAIT_TIMEOUT_S)


def test_rate_limiters_and_refused_locks_do_not_wait(node: PlainEngine, cluster: Cluster[bytes]) -> None:
    assert cluster.lock("lock").acquire()
    set_remote(node, SILENT_REPLICA)
    assert SlidingWindow(cluster, "window", limit=1, period=60).allow("ada")
    assert TokenBucket(cluster, "bucket", rate=1, size=1).allow("ada")
    assert not cluster.lock("lock").acquire(blocking=False)


@pytest.mark.parametrize("event", ["demotion", "lost lease"])
def test_primary_that_may_have_been_replaced_grants_nothing(
    node: PlainEngine, tmp_path: Path, event: str
) -> None:
    set_remote(node, SILENT_REPLICA)
    with (
        closing(LeasePage(tmp_path / PAGE_FILE_NAME)) as page,
        page.path.open("rb") as file,
        socket.create_connection((HOST, node.port), WAIT_TIMEOUT_S) as caller,
        node.client() as other,
    ):
        page.write(None)
        node.call(lambda engine: engine.set_lease_file(file.fileno()))
        caller.sendall(GRANT)
        wait_until(lambda: other.exists("k"), "the write")
        if event == "demotion":
            node.call(lambda engine: engine.set_primary(HOST, 1))
        else:
            page.write(1)
        assert caller.recv(200).startswith(b"-NOACK the write")


def test_replayed_grant_waits_like_the_original(node: PlainEngine) -> None:
    with node.client() as client, socket.create_connection((HOST, node.port), WAIT_TIMEOUT_S) as caller:
        now_ms, _ttl_ms = client.execute_command("ONCE")
        time_hex = f"{now_ms:012x}"
        request = f"ONCE {time_hex[:8]}-{time_hex[8:]}-7000-8000-000000000000 1 1 ".encode() + GRANT
        caller.sendall(request)
        assert caller.recv(100) == b":1\r\n"
        set_remote(node, SILENT_REPLICA)
        offset = client.info("replication")["master_repl_offset"]
        caller.sendall(request)
        wait_until(lambda: client.info("replication")["master_repl_offset"] > offset, "the replay")
        node.call(lambda engine: engine.set_primary(HOST, 1))
        assert caller.recv(200).startswith(b"-NOACK")


def test_change_is_written_only_once_every_in_sync_replica_has_it(
    node: PlainEngine, cluster: Cluster[bytes]
) -> None:
    written: list[Change] = []
    node.call(lambda engine: engine.set_in_sync_replicas([SILENT_REPLICA]))
    with (
        WriteBehind(Cache(cluster), "rows", written.extend, ttl=60, interval=0) as rows,
        node.client() as other,
    ):
        rows.set("k", 1)
        wait_until(
            lambda: other.info("commandstats").get("cmdstat_xinfo|groups", {}).get("calls", 0) > 3,
            "the writer to poll its checkpoint",
        )
        assert not written
        node.call(lambda engine: engine.set_in_sync_replicas([]))
    assert [change.value for change in written] == [1]

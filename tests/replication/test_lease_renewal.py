"""Requests and replies wait for the renewal of an expired lease."""

import select
import socket
from array import array
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import redis
from replication.served_engine import HOST, ServedEngine
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.cluster.slots import SLOT_COUNT
from pycluster.node._engine import Engine
from pycluster.runtime import clock
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, LeasePage

SCRIPT = b"EVAL \"return redis.call('set', 'k', 'v')\" 1 k\r\n"


@pytest.fixture
def page(tmp_path: Path) -> Iterator[LeasePage]:
    with closing(LeasePage(tmp_path / PAGE_FILE_NAME)) as page:
        page.write(None)
        page.set_wait(2**62)
        page.set_error_message("cut off")
        yield page


@pytest.fixture
def node(page: LeasePage) -> Iterator[ServedEngine]:
    def prepare(engine: Engine) -> None:
        owners, endpoints = array("H", [0] * SLOT_COUNT).tobytes(), [(HOST, served.port)]
        engine.set_topology(slot_owners=owners, endpoints=endpoints, mine=0, replica=False, down_reason=None)
        with page.path.open("rb") as file:
            engine.set_lease_file(file.fileno())

    with ServedEngine("a") as served:
        served.call(prepare)
        yield served


@pytest.fixture
def writer(node: ServedEngine) -> Iterator[socket.socket]:
    with socket.create_connection((HOST, node.port), WAIT_TIMEOUT_S) as connection:
        yield connection


@pytest.mark.parametrize("command", [b"SET k v\r\n", SCRIPT], ids=["set", "script"])
@pytest.mark.parametrize("is_renewed", [True, False])
def test_write_waits_unexecuted_until_the_lease_is_renewed_or_lost(
    page: LeasePage, node: ServedEngine, writer: socket.socket, command: bytes, *, is_renewed: bool
) -> None:
    node.call(lambda _engine: page.write(1))
    writer.sendall(command)
    with node.client() as reader:
        wait_until(lambda: reader.info("clients")["blocked_clients"] == 1, "the write to wait")
        assert (reader.get("k"), reader.publish("news", "hello")) == (None, 0)
        if is_renewed:
            page.write(None)
        else:
            page.set_wait(1)
        assert writer.recv(200).startswith(b"+OK" if is_renewed else b"-CLUSTERDOWN cut off")
        assert reader.exists("k") == is_renewed


def test_host_that_never_had_a_lease_refuses_writes_at_once(
    page: LeasePage, node: ServedEngine, writer: socket.socket
) -> None:
    node.call(lambda _engine: page.write(0))
    writer.sendall(b"SET k v\r\n")
    assert writer.recv(100) == b"-CLUSTERDOWN cut off\r\n"


@pytest.mark.parametrize("outcome", ["renewed", "lost", "deposed"])
def test_reply_to_a_write_that_outlasts_the_lease_needs_a_renewal_without_a_failover(
    page: LeasePage, node: ServedEngine, writer: socket.socket, outcome: str
) -> None:
    def execute(_engine: Engine) -> None:
        writer.sendall(b"EXEC\r\n")
        page.write(clock.boottime_ms() + 900)

    for command in (b"MULTI\r\n", b"SET k v\r\n", b"DEBUG SLEEP 1\r\n"):
        writer.sendall(command)
        assert writer.recv(100).startswith(b"+")
    node.call(execute)
    with node.client() as reader:
        wait_until(lambda: reader.get("k") == b"v", "the transaction")
    assert not select.select([writer], [], [], 0)[0]
    if outcome == "deposed":
        node.call(lambda engine: engine.set_in_sync_replicas([]))
    if outcome == "lost":
        page.set_wait(1)
    else:
        page.write(None)
    assert writer.recv(100) == (b"*2\r\n+OK\r\n+OK\r\n" if outcome == "renewed" else b"")


@pytest.mark.parametrize("is_renewed", [True, False])
@pytest.mark.parametrize("first_call", [b"get", b"incr"])
def test_suspended_script_that_outlasts_the_lease_replies_only_after_a_renewal(
    page: LeasePage, node: ServedEngine, writer: socket.socket, first_call: bytes, *, is_renewed: bool
) -> None:
    def has_finished() -> bool:
        try:
            return bool(reader.get("k") == b"v")
        except redis.ResponseError:
            # BUSY shows that the script is suspended.
            page.write(1)
            return False

    # The script ends after several BUSY errors, and so after the lease has expired.
    wait = b"repeat until tonumber(redis.call('info', 'errorstats'):match('BUSY:count=(%d+)') or 0) > 2"
    with node.client() as reader:
        reader.config_set("busy-reply-threshold", 1)
        code = b"redis.call('%b', 'k') %b return redis.call('set', 'k', 'v')" % (first_call, wait)
        writer.sendall(b'EVAL "%b" 1 k\r\n' % code)
        wait_until(has_finished, "the script's last write")
    assert not select.select([writer], [], [], 0)[0]
    if is_renewed:
        page.write(None)
    else:
        page.set_wait(1)
    assert writer.recv(100) == (b"+OK\r\n" if is_renewed else b"")


def test_queued_transaction_waits_for_the_renewal(
    page: LeasePage, node: ServedEngine, writer: socket.socket
) -> None:
    for command in (b"WATCH k\r\n", b"MULTI\r\n", SCRIPT):
        writer.sendall(command)
        assert writer.recv(100).startswith(b"+")
    node.call(lambda _engine: page.write(1))
    writer.sendall(b"EXEC\r\n")
    with node.client() as reader:
        wait_until(lambda: reader.info("clients")["blocked_clients"] == 1, "the transaction to wait")
        assert not reader.exists("k")
    page.write(None)
    assert writer.recv(100) == b"*1\r\n+OK\r\n"


def lose_lease(page: LeasePage, *, covers_reads: bool = True) -> None:
    page.set_coverage(reads=covers_reads, messages=True)
    page.set_wait(1)
    page.write(1)


@pytest.mark.parametrize(
    "read", ["GET k", "MGET k", "TTL k", "EVAL_RO return 0", "HGETALL h", "FT.SEARCH i *"]
)
def test_cut_off_primary_refuses_reads_once_the_lease_is_lost(
    page: LeasePage, node: ServedEngine, read: str
) -> None:
    lose_lease(page)
    with node.client() as reader, pytest.raises(redis.ResponseError, match="cut off"):
        reader.execute_command(*read.split())


@pytest.mark.parametrize("host_count", [2, 3])
def test_cut_off_node_disconnects_its_subscribers_and_refuses_pubsub(
    page: LeasePage, node: ServedEngine, writer: socket.socket, host_count: int
) -> None:
    writer.sendall(b"SUBSCRIBE news\r\n")
    assert b"subscribe" in writer.recv(100)
    lose_lease(page, covers_reads=host_count > 2)
    assert writer.recv(100) == b""
    for command in ("PUBLISH news x", "SPUBLISH news x", "SUBSCRIBE news"):
        with node.client() as client, pytest.raises(redis.ResponseError, match="cut off"):
            client.execute_command(*command.split())


def test_cut_off_primary_refuses_a_read_that_was_queued_before(
    page: LeasePage, writer: socket.socket
) -> None:
    for command in (b"MULTI\r\n", b"GET k\r\n"):
        writer.sendall(command)
        assert writer.recv(100).startswith(b"+")
    lose_lease(page)
    writer.sendall(b"EXEC\r\n")
    assert b"CLUSTERDOWN cut off" in writer.recv(200)


@pytest.mark.parametrize("reason", ["short fault", "two hosts", "setting", "readonly"])
def test_primary_without_a_lease_may_still_serve_reads(
    page: LeasePage, node: ServedEngine, reason: str
) -> None:
    with node.client(single_connection_client=True) as reader:
        reader.set("k", "v")
        lose_lease(page, covers_reads=reason != "two hosts")
        if reason == "short fault":
            page.set_wait(2**62)
        elif reason == "setting":
            node.call(lambda engine: engine.config_set({"cluster-allow-reads-when-down": "yes"}))
        elif reason == "readonly":
            reader.readonly()
        assert reader.get("k") == reader.eval_ro("return redis.call('GET', KEYS[1])", 1, "k") == b"v"


def test_cut_off_primary_answers_diagnostics(page: LeasePage, node: ServedEngine) -> None:
    with node.client() as reader:
        reader.set("k", "v")
        lose_lease(page)
        assert (reader.dbsize(), reader.keys(), reader.function_list()) == (1, [b"k"], [])
        assert reader.memory_usage("k")


def test_cut_off_primary_invalidates_the_caches_of_its_tracking_clients(
    page: LeasePage, writer: socket.socket
) -> None:
    writer.sendall(b"HELLO 3\r\nCLIENT TRACKING ON\r\nGET k\r\n")
    received = b""
    while not received.endswith(b"+OK\r\n_\r\n"):
        received += writer.recv(1_000)
    lose_lease(page)
    assert writer.recv(100) == b">2\r\n$10\r\ninvalidate\r\n_\r\n"

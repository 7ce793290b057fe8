"""Connections between hosts recover promptly after a partition, and end without losing replies."""

import signal
import socket
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Any

import psutil
import pytest
import redis
from hosts.checklist import APPLICATION_LOGIN
from hosts.machines import PORT, Host, wait_for_replicas, wait_for_voters
from redis.exceptions import ClusterDownError
from support.retries import NO_RETRY
from support.slow_client import LARGE_POP_REPLY, LARGE_VALUE, read_while_sending, start_request
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.bus.plain.relay import CONTROL_SOCKET_NAME
from pycluster.chaos.namespaces import Lan
from pycluster.client import Cluster
from pycluster.client.routing.router import Router

PLAIN_PORT = 6379
LONG_PARTITION_S = 14
"""TCP retransmits 12.6 s after a loss, and then not before 25.4 s."""
RECOVERY_S_MAX = 2
SUSPENSION_S = 18
"""Longer than the link timeout, and than the kernel retransmits with a limited backoff."""


@pytest.fixture
def pair(lan: Lan, hosts: tuple[Host, ...], request: pytest.FixtureRequest) -> Iterator[tuple[Host, Host]]:
    """Two hosts. The first has the primaries and is the only voter. The test runs on a third machine."""
    first, second, _ = hosts
    timeout = getattr(request, "param", "4000")
    first.up(
        "--nodes", "1", "--replicas", "0", "--plain-port", str(PLAIN_PORT), "--cluster-node-timeout", timeout
    )
    second.join(first)
    wait_for_replicas(first, 1)
    with lan.machines[-1].in_namespace():
        yield first, second


def client(host: Host, port: int) -> Any:
    """Return an administrator's client that does not retry."""
    return host.connect(port, is_admin=True, retry=NO_RETRY)


def is_link_up(replica: Any) -> bool:
    return bool(replica.info("replication")["master_link_status"] == "up")


def has_received_a_message(publisher: Any, subscriber: Any) -> bool:
    """Publish once. The subscriber is disconnected after the partition, and its next call resubscribes."""
    publisher.publish("news", "hello")
    with suppress(redis.ConnectionError):
        try:
            return subscriber.get_message(ignore_subscribe_messages=True, timeout=0.02) is not None
        except ClusterDownError:
            # The host's lease may be renewed after its other links, and redis-py resubscribes only once.
            subscriber.subscribe("news")
    return False


@pytest.mark.extended
def test_stalled_links_are_replaced_and_replication_continues_with_a_partial_resync(
    lan: Lan, pair: tuple[Host, Host]
) -> None:
    first, second = pair
    primary, replica = client(first, PORT), client(second, PORT)
    primary.config_set("repl-backlog-size", "16kb")
    replica.config_set("repl-timeout", 3_600)
    full_syncs = primary.info("stats")["sync_full"]
    with second.open_socket(PLAIN_PORT) as relayed, replica.pubsub() as news:
        relayed.sendall("AUTH {username} {password}\r\n".format(**APPLICATION_LOGIN).encode())
        assert relayed.recv(100) == b"+OK\r\n"
        with lan.partition([first.machine], [second.machine]):
            relayed.sendall(b"SET late 1\r\n")
            news.subscribe("news")
            for number in range(50):
                primary.set(f"key:{number}", "x" * 100_000)
            # The TLS layer would report a reset as the end of the stream.
            with pytest.raises(ConnectionResetError):
                socket.socket.recv(relayed, 100)
            wait_until(lambda: not is_link_up(replica), "the reset of the replication link")
        wait_until(lambda: replica.dbsize() == 50, "the missed writes")
        wait_until(lambda: has_received_a_message(primary, news), "the subscription")
    assert primary.info("stats")["sync_full"] == full_syncs
    wait_until(lambda: primary.info("replication")["connected_slaves"] == 1, "the stale link's removal")
    assert client(second, PLAIN_PORT).get("late") is None


@pytest.mark.extended
@pytest.mark.parametrize("pair", ["60000"], ids=["no watchdog"], indirect=True)
@pytest.mark.without(
    "tls", "password", "user", reason="peeks at TCP buffers, and sends before any reply is possible"
)
def test_relay_delivers_replies_through_planned_steps_and_hides_its_handshake(
    pair: tuple[Host, Host],
) -> None:
    first, second = pair
    address, direct = (second.machine.address, PLAIN_PORT), first.connect(PLAIN_PORT)
    direct.rpush("jobs", LARGE_VALUE, LARGE_VALUE)
    with (
        start_request(address, b"BRPOP jobs 0\r\n") as worker,
        start_request(address, b"PING\r\nBRPOP none 0\r\n") as blocked,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as control,
    ):
        control.sendto(b"leave\n", str(second.cli.path / CONTROL_SOCKET_NAME))
        assert blocked.makefile("rb").read() == b"+PONG\r\n"
        assert read_while_sending(worker, len(LARGE_POP_REPLY)) == LARGE_POP_REPLY
    assert direct.info("clients")["blocked_clients"] == 0

    # A suspended bus cannot send the token of the primary's next incarnation.
    assert client(second, PLAIN_PORT).llen("jobs") == 1
    bus = second.cli.bus
    port, pid = (direct.info("server")[field] for field in ("tcp_port", "process_id"))
    bus.send_signal(signal.SIGSTOP)
    psutil.Process(pid).kill()
    wait_until(lambda: _count_errors(first, port) is not None, "the primary's restart")
    with socket.create_connection(address, WAIT_TIMEOUT_S) as relayed:
        relayed.sendall(b"PING\r\n")
        wait_until(lambda: bool(_count_errors(first, port)), "the relay's outdated handshake")
        bus.send_signal(signal.SIGCONT)
        assert relayed.recv(100) == b"+PONG\r\n"


def _count_errors(host: Host, port: int) -> int | None:
    """Return the number of failed ``AUTH`` commands of a node, or None if the node is down."""
    with suppress(redis.ConnectionError):
        return int(client(host, port).info("commandstats").get("cmdstat_auth", {}).get("failed_calls", 0))
    return None


@pytest.mark.extended
@pytest.mark.without("tls", "password", "user", reason="sends a request while no handshake can complete")
def test_all_links_recover_within_two_seconds_of_a_long_partition(lan: Lan, pair: tuple[Host, Host]) -> None:
    first, second = pair
    primary, replica = client(first, PORT), client(second, PORT)
    with replica.pubsub() as news:
        with lan.partition([first.machine], [second.machine]):
            primary.set("key", "value")
            news.subscribe("news")
            time.sleep(LONG_PARTITION_S - 5)
            relayed = socket.create_connection((second.machine.address, PLAIN_PORT), WAIT_TIMEOUT_S)
            relayed.sendall(b"PING\r\n")
            time.sleep(5)
        healed_s = time.monotonic()
        with relayed:
            assert relayed.recv(100) == b"+PONG\r\n"
        wait_until(lambda: replica.dbsize() == 1, "replication")
        wait_until(lambda: has_received_a_message(primary, news), "pub/sub")
        assert time.monotonic() - healed_s < RECOVERY_S_MAX


@pytest.mark.extended
@pytest.mark.without("tls", "password", "user", reason="fills the TCP window with a partial write")
def test_links_to_a_suspended_primary_with_a_closed_window_are_kept(pair: tuple[Host, Host]) -> None:
    first, second = pair
    direct = client(first, PLAIN_PORT)
    process, resyncs = psutil.Process(direct.info("server")["process_id"]), direct.info()["sync_partial_ok"]
    request = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n" % (len(LARGE_VALUE), LARGE_VALUE)
    with start_request((second.machine.address, PLAIN_PORT), b"PING\r\n") as relayed:
        assert relayed.recv(100) == b"+PONG\r\n"
        # The bus would kill the suspended node, and the supervisor would replace the suspended bus.
        first.cli.kill_supervisor()
        bus = first.cli.bus
        bus.send_signal(signal.SIGSTOP)
        process.suspend()
        sent = relayed.send(request)
        time.sleep(SUSPENSION_S)
        process.resume()
        relayed.sendall(request[sent:])
        assert relayed.recv(100) == b"+OK\r\n"
    assert direct.wait(1, 0) == 1
    assert direct.info()["sync_partial_ok"] == resyncs


@pytest.mark.extended
@pytest.mark.without("tls", "password", "user", reason="tests only the client's choice of a node")
def test_subscriber_leaves_a_cut_off_node_that_refuses_it(
    lan: Lan, pair: tuple[Host, Host], monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = pair
    choose, cut_off_hosts = Router.address_for_slot, [second.machine.address]

    def choose_the_cut_off_node_once(router: Router, slot: int | None, *args: Any, **kwargs: Any) -> Any:
        node: Any = choose(router, slot, *args, **kwargs)
        return type(node)(cut_off_hosts.pop(), PORT) if slot is None and cut_off_hosts else node

    with Cluster(first.machine.address, PORT) as cluster, lan.partition([first.machine], [second.machine]):
        cluster.ping()
        wait_until(lambda: _refuses_subscribers(second), "the loss of the lease")
        monkeypatch.setattr(Router, "address_for_slot", choose_the_cut_off_node_once)
        with closing(cluster.pubsub(ignore_subscribe_messages=True)) as news:
            news.subscribe("news")
            assert not cut_off_hosts
            client(first, PORT).publish("news", "hello")
            message = news.get_message(timeout=10)
            assert message is not None
            assert message["data"] == b"hello"


@pytest.mark.extended
@pytest.mark.without("tls", "password", "user", reason="tests only the client's choice of a node")
def test_sharded_subscriber_leaves_a_cut_off_primary_for_its_successor(
    lan: Lan, hosts: tuple[Host, ...]
) -> None:
    first, *majority = hosts
    first.up("--nodes", "1", "--replicas", "0")
    for host in majority:
        host.join(first)
    wait_for_replicas(first, 2)
    wait_for_voters(first, 3)

    def new_primaries() -> list[Host]:
        return [host for host in majority if client(host, PORT).info("replication")["role"] == "master"]

    with lan.machines[-1].in_namespace(), Cluster(first.machine.address, PORT) as cluster:
        cluster.ping()
        with (
            lan.partition([first.machine], [host.machine for host in majority]),
            closing(cluster.pubsub(ignore_subscribe_messages=True)) as news,
        ):
            wait_until(lambda: bool(new_primaries()) and _refuses_subscribers(first), "the failover")
            news.ssubscribe("news")
            client(new_primaries()[0], PORT).spublish("news", "hello")
            message = news.get_message(timeout=10)
            assert message is not None
            assert message["data"] == b"hello"


def _refuses_subscribers(host: Host) -> bool:
    """Probe once. A node disconnects a probe that it accepted just before it lost its lease."""
    with client(host, PORT).pubsub() as probe, suppress(redis.ConnectionError):
        probe.subscribe("probe")
        try:
            probe.get_message(timeout=1)
        except ClusterDownError:
            return True
    return False

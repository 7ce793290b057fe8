"""A proxy that stops in a planned step delivers the reply to every command that has run."""

import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial

import pytest
from differential.wire import FrameReader, Wire, encode
from proxy.clusters import HOST, ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands
from support.certificates import Authority
from support.processes import suspended
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

JOBS = 20_000


@pytest.fixture(scope="module")
def shared_cluster(authority: Authority) -> Iterator[ProxiedCluster]:
    settings = {"tls-auth-clients": "no", **authority.issue("server")}
    with proxied_cluster(nodes=2, workers=2, settings=settings) as running:
        yield running


@pytest.fixture
def cluster(shared_cluster: ProxiedCluster) -> ProxiedCluster:
    shared_cluster.flush()
    return shared_cluster


def open_socket(port: int, authority: Authority | None = None) -> socket.socket:
    connection = socket.create_connection((HOST, port), timeout=WAIT_TIMEOUT_S)
    if authority is None:
        return connection
    context = ssl.create_default_context(cafile=authority.certificate)
    return context.wrap_socket(connection, server_hostname=HOST)


def request(*lines: str) -> bytes:
    return b"".join(map(encode, commands(*lines)))


def count_jobs(connection: socket.socket, fetch: bytes, reply_count: int, on_job: Callable[[], None]) -> int:
    """Send `fetch` repeatedly until the connection closes. Return the number of jobs in the replies."""
    reader, jobs = FrameReader(), 0
    with connection, suppress(ConnectionError, ssl.SSLEOFError):
        while True:
            connection.sendall(fetch)
            for _ in range(reply_count):
                while (frame := reader.next_frame()) is None:
                    if not (received := connection.recv(1 << 16)):
                        return jobs
                    reader.feed(received)
                assert not frame.is_error
                assert not frame.is_null
                jobs += frame.raw.count(b"job:")
                on_job()
    return jobs


def test_drain_delivers_every_job_that_has_left_its_queue(
    cluster: ProxiedCluster, authority: Authority
) -> None:
    fetches = {
        "a": ["BRPOP a 0"],
        "b": ["BLMOVE b {b}taken LEFT LEFT 0"],
        "c": ["BLMPOP 0 1 c LEFT"] * 5,
        "d": ["MULTI", "LPOP d", "PING", "EXEC"],
    }
    started = [threading.Event() for _ in range(2 * len(fetches))]
    with connect(cluster.port) as client, ThreadPoolExecutor(len(started)) as pool:
        for queue in fetches:
            client.rpush(queue, *(b"job:%d" % number for number in range(JOBS)))
        workers = [(lines, tls) for lines in fetches.values() for tls in (None, authority)]
        counts = [
            pool.submit(count_jobs, open_socket(cluster.port, tls), request(*lines), len(lines), event.set)
            for (lines, tls), event in zip(workers, started, strict=True)
        ]
        assert all(event.wait(WAIT_TIMEOUT_S) for event in started)
        # The signal arrives at once, long before the queues are empty.
        cluster.proxy_process().terminate()
        delivered = sum(count.result() for count in counts)
    with connect(cluster.port) as client:
        assert delivered + sum(map(client.llen, fetches)) == JOBS * len(fetches)


def test_drain_cancels_blocked_commands_and_delivers_earlier_replies(cluster: ProxiedCluster) -> None:
    blocking = ["BRPOP list 0", "BZPOPMIN zset 0", "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"]
    blocking += ["XREAD BLOCK 0 STREAMS s $"]
    with ExitStack() as stack:
        wires = [stack.enter_context(Wire(cluster.port)) for _ in blocking]
        wires[0].exchange(commands("XGROUP CREATE s g $ MKSTREAM"))
        for wire, line in zip(wires, blocking, strict=True):
            wire.send_raw(request("PING", line, "SET later 1"))
        cluster.wait_for_blocked_clients(len(blocking))
        cluster.proxy_process().terminate()
        assert [wire.read_to_end() for wire in wires] == [b"+PONG\r\n"] * len(blocking)
    assert cluster.node_total("blocked_clients") == 0
    with connect(cluster.port) as client:
        assert client.exists("later") == 0


@pytest.mark.parametrize("step", ["stop the process", "close the port"])
def test_drain_waits_for_the_outcome_of_a_blocking_command(cluster: ProxiedCluster, step: str) -> None:
    port, primary, proxy = cluster.port, cluster.primary_of("jobs"), cluster.proxy_process()
    drain: Callable[[], object] = proxy.terminate
    if step == "close the port":
        port = find_free_port_range(1)
        cluster.cli.succeed("up", "--proxy-port", f"{port},timeout=60")
        drain = partial(cluster.cli.succeed, "up", "--proxy-port", f"{port}=0")
    with Wire(port) as worker, Wire(port) as idle, ThreadPoolExecutor(1) as pool:
        worker.exchange(commands("RPUSH jobs first second", "BLPOP jobs 0"))
        idle.call(b"PING")
        with suspended(primary.pid):
            # The reply to PING shows that the proxy has read both commands before the drain starts.
            assert worker.exchange_raw(request("PING", "BLPOP jobs 0"), 1)[0].text == b"PONG"
            draining = pool.submit(drain)
            assert idle.read_to_end() == b""
        assert worker.read_to_end() == encode([b"jobs", b"second"])
        draining.result()


def send_until_closed(connection: socket.socket, requests: bytes) -> None:
    with suppress(ConnectionError):
        while True:
            connection.sendall(requests)


@pytest.mark.extended
@pytest.mark.parametrize("protocol", ["redis", "memcached"])
def test_endless_pipeline_gets_the_reply_to_each_command_that_ran(
    cluster: ProxiedCluster, protocol: str
) -> None:
    port, line = (
        (cluster.port, b"INCR n\r\n") if protocol == "redis" else (cluster.memcached_port, b"incr n 1\r\n")
    )
    with connect(cluster.port) as client:
        client.set("n", 0)
    with ThreadPoolExecutor(1) as pool, open_socket(port) as connection, connection.makefile("rb") as replies:
        pool.submit(send_until_closed, connection, line * 1_000)
        assert replies.readline().endswith(b"1\r\n")
        proxy = cluster.proxy_process()
        proxy.terminate()
        count = 1 + replies.read().count(b"\r\n")
    # Each port drains in its own thread, so the old process could still accept a client at another port.
    wait_until(lambda: not proxy.is_running(), "the old proxy to exit")
    with connect(cluster.port) as client:
        assert int(client.get("n")) == count


def test_unread_input_does_not_discard_replies_in_transit(cluster: ProxiedCluster) -> None:
    value = b"v" * 200_000
    with connect(cluster.port) as client, socket.socket() as slow:
        client.set("k", value)
        # Most of the reply stays in the proxy's socket.
        slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
        slow.settimeout(WAIT_TIMEOUT_S)
        slow.connect((HOST, cluster.port))
        slow.sendall(request("GETDEL k", "QUIT"))
        wait_until(lambda: not client.exists("k"), "the command to run")
        received = b""
        while chunk := slow.recv(1 << 16):
            received += chunk
            with suppress(ConnectionError):
                slow.sendall(b"PING\r\n")
    assert received == b"$%d\r\n%s\r\n+OK\r\n" % (len(value), value)


def test_half_closed_client_receives_the_job_that_it_has_popped(cluster: ProxiedCluster) -> None:
    with open_socket(cluster.port) as connection, connection.makefile("rb") as replies:
        connection.sendall(request("RPUSH jobs job", "BRPOP jobs 0"))
        connection.shutdown(socket.SHUT_WR)
        assert replies.read() == b":1\r\n" + encode([b"jobs", b"job"])

"""The proxy's buffers obey their limits as they grow, and are reported like those of Redis."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

import pytest
from differential.wire import CLOSED, Wire
from proxy.clusters import HOST, MEBIBYTE, ProxiedCluster, connect, proxied_cluster
from support.processes import suspended
from support.waiting import WAIT_TIMEOUT_S, attempts_until_timeout, wait_until

pytestmark = pytest.mark.extended

OUTPUT_LIMIT_BYTES = 4 * MEBIBYTE
OUTPUT_LIMITS = f"normal {OUTPUT_LIMIT_BYTES} 0 0 pubsub 16mb 0 0"
PORT_LIMIT_BYTES = 160 * MEBIBYTE
"""Twice `client-query-buffer-limit`. A quarter exceeds the 16 MiB that glibc may retain for each worker."""
DISCONNECTIONS = "client_output_buffer_limit_disconnections"


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    settings = {
        "client-output-buffer-limit": OUTPUT_LIMITS,
        "client-query-buffer-limit": str(PORT_LIMIT_BYTES // 2),
        "item-size-max": "8mb",
    }
    with proxied_cluster(nodes=1, workers=2, settings=settings) as running:
        yield running


@pytest.fixture(scope="module")
def ports(cluster: ProxiedCluster) -> dict[str, int]:
    return {kind: cluster.open_port(f"--{kind}-port") for kind in ("cache", "redis")}


@contextmanager
def stalled_subscriber(port: int) -> Iterator[socket.socket]:
    """Subscribe to `news`, and read nothing after the confirmation."""
    with socket.socket() as subscriber:
        subscriber.settimeout(WAIT_TIMEOUT_S)
        subscriber.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 << 10)
        subscriber.connect((HOST, port))
        subscriber.sendall(b"SUBSCRIBE news\r\n")
        assert subscriber.recv(100).endswith(b":1\r\n")
        yield subscriber


def read_until_closed(connection: socket.socket) -> int:
    """Return the number of bytes that arrive before the connection is closed."""
    count = 0
    with suppress(ConnectionResetError):
        while received := connection.recv(MEBIBYTE):
            count += len(received)
    return count


def memory_bytes(pid: int, field: str) -> int:
    """Return a field of the process's `status` file, such as the peak of its resident memory."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) << 10 for line in lines if line.startswith(f"{field}:"))


def test_stalled_subscribers_stay_within_the_limit_and_their_memory_returns_to_the_kernel(
    cluster: ProxiedCluster, ports: dict[str, int]
) -> None:
    pid, count = cluster.proxy_process().pid, 64
    with ExitStack() as stack:
        publisher = stack.enter_context(connect(ports["cache"]))
        for _ in range(count):
            stack.enter_context(stalled_subscriber(ports["cache"]))
        Path(f"/proc/{pid}/clear_refs").write_text("5")
        initial_bytes = memory_bytes(pid, "VmRSS")
        # Each subscriber stays below its own limit. The sockets' buffers take up to 4 MiB of its messages.
        for _ in range(1_200):
            publisher.publish("news", b"m" * 10_000)
        wait_until(lambda: publisher.info("stats")["evicted_clients"] >= count // 2, "the evictions")
        assert memory_bytes(pid, "VmHWM") - initial_bytes < 1.25 * PORT_LIMIT_BYTES
        assert publisher.client_list("pubsub")
    wait_until(lambda: memory_bytes(pid, "VmRSS") - initial_bytes < PORT_LIMIT_BYTES / 4, "freed buffers")


@pytest.mark.parametrize("kind", ["cache", "redis", "memcached"])
def test_reply_above_the_limit_closes_its_client_without_a_retry(
    cluster: ProxiedCluster, ports: dict[str, int], kind: str
) -> None:
    port = ports.get(kind, cluster.memcached_port)
    with connect(ports.get(kind, cluster.port)) as other:
        other.set("large", b"v" * 2 * OUTPUT_LIMIT_BYTES)
        before = other.info("stats")
        with socket.create_connection((HOST, port), WAIT_TIMEOUT_S) as client:
            client.sendall(b"get large\r\n")
            assert read_until_closed(client) < OUTPUT_LIMIT_BYTES
        after = other.info("stats")
    # A shared link reports only that the reply is large, and a private link then transfers it.
    assert after["keyspace_hits"] - before["keyspace_hits"] == (1 if kind == "redis" else 2)
    assert after[DISCONNECTIONS] - before[DISCONNECTIONS] == (kind != "memcached")


@pytest.mark.parametrize("kind", ["cache", "redis"])
def test_slow_subscriber_is_reported_and_then_disconnected(ports: dict[str, int], kind: str) -> None:
    with connect(ports[kind]) as other, stalled_subscriber(ports[kind]) as subscriber:
        before = other.info("stats")[DISCONNECTIONS]

        def publish() -> None:
            for _ in range(100):
                other.publish("news", b"m" * 10_000)

        for _ in attempts_until_timeout("the backlog to be listed"):
            publish()
            if any(int(client["omem"]) > 2 * MEBIBYTE for client in other.client_list("pubsub")):
                break
        assert other.info("clients")["client_recent_max_output_buffer"] > MEBIBYTE
        assert other.info("memory")["mem_clients_normal"] > MEBIBYTE
        for _ in attempts_until_timeout("the disconnection to be counted"):
            publish()
            if other.info("stats")[DISCONNECTIONS] == before + 1:
                break
        assert read_until_closed(subscriber) < 16 * MEBIBYTE


@pytest.mark.parametrize("kind", ["cache", "redis"])
def test_client_list_includes_a_message_that_waits_in_the_proxy(ports: dict[str, int], kind: str) -> None:
    with connect(ports[kind]) as other, stalled_subscriber(ports[kind]) as subscriber:
        other.publish("news", b"m" * 12 * MEBIBYTE)
        # The proxy sends a message only after it has read all of it from the node.
        assert subscriber.recv(1) == b"*"
        address = "{}:{}".format(*subscriber.getsockname())
        [client] = [each for each in other.client_list("pubsub") if each["addr"] == address]
        assert int(client["tot-mem"]) >= int(client["omem"]) > 4 * MEBIBYTE


def test_subscriber_is_disconnected_if_a_node_drops_its_messages(
    cluster: ProxiedCluster, ports: dict[str, int]
) -> None:
    with Wire(ports["cache"]) as subscriber, connect(cluster.primaries()[0].port) as node:
        subscriber.call(b"SUBSCRIBE", b"gap")
        with suspended(cluster.proxy_process().pid):
            node.publish("gap", b"m" * 17 * MEBIBYTE)
        assert subscriber.frames(1) == [CLOSED]


def test_subscriber_above_the_soft_limit_is_disconnected_after_its_time(
    cluster: ProxiedCluster, ports: dict[str, int]
) -> None:
    configure = partial(cluster.cli.succeed, "config", "set", "client-output-buffer-limit")
    configure("pubsub 0 1mb 1")
    with ExitStack() as stack, connect(ports["cache"]) as other:
        stack.callback(configure, OUTPUT_LIMITS)
        subscriber = stack.enter_context(stalled_subscriber(ports["cache"]))
        before = other.info("stats")[DISCONNECTIONS]
        for _ in range(100):
            other.publish("news", b"m" * 100_000)
        wait_until(lambda: other.info("stats")[DISCONNECTIONS] > before, "the disconnection")
        assert read_until_closed(subscriber) < 100 * 100_000

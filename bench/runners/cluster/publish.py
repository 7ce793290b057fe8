"""Runner for pub/sub between two nodes of a cluster."""

import contextlib
import functools
import os
import statistics
import time
from collections.abc import Iterator

from pycluster.bench import processes
from pycluster.bench.definitions.kinds import CrossNodePublish
from pycluster.bench.runners.durability import wait_for
from pycluster.bench.servers import ServerKind, find_free_ports, pinned_to_core, running_server, send_inline
from pycluster.bench.wire import Connection, encode
from pycluster.supervisor.testing.local_cluster import LocalCluster

CHANNEL = "news"


def measure_cross_node_publish(
    benchmark: CrossNodePublish, kind: ServerKind, *, quick: bool, core: int | None, load_core: int | None
) -> dict[str, float]:
    """Run one round on a fresh cluster: single messages for latency, then pipelined ones for throughput.

    Raises:
        BenchError: A server or the load failed.
    """
    messages = benchmark.messages_quick if quick else benchmark.messages
    publish = encode(("PUBLISH", CHANNEL, "x" * benchmark.size_bytes))
    message_bytes = len(encode(("message", CHANNEL, "x" * benchmark.size_bytes)))
    with contextlib.ExitStack() as stack:
        nodes = stack.enter_context(_running_cluster(kind, core))
        stack.enter_context(pinned_to_core(load_core))
        publisher, subscriber = (
            stack.enter_context(contextlib.closing(Connection(port))) for port, _ in nodes
        )
        subscriber.run((("SUBSCRIBE", CHANNEL),))
        latencies_us = []
        for _ in range(messages // benchmark.pipeline):
            start_ns = time.monotonic_ns()
            publisher.send(publish)
            subscriber.skip(message_bytes)
            latencies_us.append((time.monotonic_ns() - start_ns) / 1_000)
            publisher.receive(1)
        batch, batch_bytes = publish * benchmark.pipeline, message_bytes * benchmark.pipeline
        before_ns, start_ns = _cpu_ns(nodes), time.monotonic_ns()
        rounds = messages // benchmark.pipeline
        # The subscriber stays one batch behind, so that both nodes are always busy.
        publisher.send(batch)
        surplus_bytes = 0
        for index in range(rounds):
            if index < rounds - 1:
                publisher.send(batch)
            publisher.receive(benchmark.pipeline)
            surplus_bytes = subscriber.skip(batch_bytes - surplus_bytes)
        elapsed_s = (time.monotonic_ns() - start_ns) / 1e9
        used_ns = _cpu_ns(nodes) - before_ns
    published = rounds * benchmark.pipeline
    return {
        "throughput": published / elapsed_s,
        "cpu per message": used_ns / published / 1_000,
        "latency p50": statistics.median(latencies_us),
        "latency p99": statistics.quantiles(latencies_us, n=100)[-1],
    }


def _cpu_ns(nodes: list[tuple[int, int]]) -> int:
    return sum(processes.cpu_ns(pid) for _, pid in nodes)


@contextlib.contextmanager
def _running_cluster(kind: ServerKind, core: int | None) -> Iterator[list[tuple[int, int]]]:
    """Run a cluster of two primaries on one core, and yield their ports and pids."""
    if kind.name == "pycluster":
        with LocalCluster(nodes=2, replicas=0) as cluster:
            nodes = [(node.port, node.pid or 0) for node in cluster.status().nodes]
            for _, pid in nodes:
                if core is not None:
                    os.sched_setaffinity(pid, {core})
            yield nodes
        return
    with contextlib.ExitStack() as stack:
        servers, bus_ports = [], []
        for _ in range(2):
            bus_ports.append(find_free_ports(1, start=20_000, end=24_000))
            options = ("--cluster-enabled", "yes", "--cluster-port", str(bus_ports[-1]))
            servers.append(stack.enter_context(running_server(kind, core=core, options=options)))
        first, second = (server.port for server in servers)
        with contextlib.closing(Connection(first)) as connection:
            connection.run(
                (
                    ("CLUSTER", "ADDSLOTSRANGE", "0", "8191"),
                    ("CLUSTER", "MEET", "127.0.0.1", str(second), str(bus_ports[1])),
                )
            )
        with contextlib.closing(Connection(second)) as connection:
            connection.run((("CLUSTER", "ADDSLOTSRANGE", "8192", "16383"),))
        for port in (first, second):
            wait_for(functools.partial(_is_healthy, port), what=f"the {kind.name} cluster to become healthy")
        yield [(server.port, server.pid) for server in servers]


def _is_healthy(port: int) -> bool:
    reply = send_inline(port, b"CLUSTER", b"INFO")
    return b"cluster_state:ok" in reply and b"cluster_known_nodes:2" in reply

"""Runner for pub/sub between two nodes of a cluster."""

import contextlib
import statistics
import time
from collections.abc import Iterator

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.cluster import CrossNodePublish
from pycluster.bench.runners.cluster.lifecycle import running_cluster
from pycluster.bench.runners.laps import Lap
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import server_pid
from pycluster.bench.wire import Connection, encode

CHANNEL = "news"


@contextlib.contextmanager
def cross_node_publish_laps(benchmark: CrossNodePublish, setup: Setup) -> Iterator[Lap]:
    """Run a cluster of two nodes, with the publisher on one and the subscriber on the other."""
    with (
        running_cluster(setup.kind, None, primaries=2, replicas=0, core=setup.cores.server) as ports,
        Connection(ports[0]) as publisher,
        Connection(ports[1]) as subscriber,
    ):
        pids = list(map(server_pid, ports))
        subscriber.run((("SUBSCRIBE", CHANNEL),))
        yield lambda _turn: _publish(benchmark, publisher, subscriber, pids)


def _publish(
    benchmark: CrossNodePublish, publisher: Connection, subscriber: Connection, pids: list[int]
) -> Measurements:
    """Send single messages for latency, then pipelined ones for throughput."""
    messages = benchmark.messages
    publish = encode(("PUBLISH", CHANNEL, "x" * benchmark.size_bytes))
    message_bytes = len(encode(("message", CHANNEL, "x" * benchmark.size_bytes)))
    latencies_us = []
    for _ in range(messages // benchmark.pipeline):
        start_ns = time.monotonic_ns()
        publisher.send(publish)
        subscriber.skip(message_bytes)
        latencies_us.append((time.monotonic_ns() - start_ns) / 1_000)
        publisher.receive(1)
    batch, batch_bytes = publish * benchmark.pipeline, message_bytes * benchmark.pipeline
    before_ns, start_ns = sum(map(processes.cpu_ns, pids)), time.monotonic_ns()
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
    used_ns = sum(map(processes.cpu_ns, pids)) - before_ns
    published = rounds * benchmark.pipeline
    return {
        "throughput": published / elapsed_s,
        "cpu per message": used_ns / published / 1_000,
        "latency p50": statistics.median(latencies_us),
        "latency p99": statistics.quantiles(latencies_us, n=100)[-1],
    }

"""Runner for what clients without retries observe through the proxy during failovers and resharding."""

import itertools
import statistics
import subprocess
import threading
import time
from collections import Counter
from functools import partial

import attrs

from pycluster.bench.definitions.kinds.proxy import ProxyFailover
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.cluster.failover import MIN_UPTIME_S
from pycluster.bench.runners.cluster.lifecycle import PRIMARIES, InstalledCluster, is_healthy
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import pycluster_command, wait_for
from pycluster.bench.wire import Connection, encode
from pycluster.runtime.threads import in_background
from pycluster.supervisor.monitoring.report.report import NodeReport
from pycluster.supervisor.testing.local_cluster import LocalCluster

REPLICAS = 2
"""With a single replica, acknowledged writes would wait until the killed node has restarted."""
ADDED_SHARDS = 2
CLIENTS = 8
COUNTERS_PER_CLIENT = 1_000


@attrs.define
class _Writer:
    """A client with one connection and no retries. It owns its counters, so it knows every correct reply.

    Attributes:
        longest_s: The duration of the slowest request since this was last reset to 0.
    """

    name: str
    counts: Counter[str] = attrs.field(factory=Counter)
    longest_s: float = 0.0

    def run(self, port: int, stop_event: threading.Event) -> None:
        """Increment the counters in turn. Raises `BenchError` if the proxy closes the connection."""
        values: dict[str, int | None] = {f"{self.name}:{each}": 0 for each in range(COUNTERS_PER_CLIENT)}
        keys = itertools.cycle(list(values))
        with Connection(port) as connection:
            while not stop_event.is_set():
                key, start_s = next(keys), time.perf_counter()
                reply = connection.call(encode(("INCR", key)))
                self.longest_s = max(self.longest_s, time.perf_counter() - start_s)
                if not isinstance(reply, int):
                    # The increment may or may not have taken effect.
                    values[key] = None
                    self.counts["errors"] += 1
                    continue
                if (previous := values[key]) is not None and (excess := reply - previous - 1):
                    self.counts["duplicated" if excess > 0 else "lost"] += abs(excess)
                values[key] = reply
                self.counts["acknowledged"] += 1


def measure_proxy_failover(benchmark: ProxyFailover, setup: Setup) -> Measurements:
    """Kill the primaries in turn, then add two shards and remove them, while clients write.

    Raises:
        BenchError: The proxy closed a connection, or a resharding command failed.
    """
    writers, waits_ms = [_Writer(f"client-{number}") for number in range(CLIENTS)], []
    settings = {"consistency": "acknowledged", "ack-replicas": "1"}
    nodes = PRIMARIES * (1 + REPLICAS)
    with InstalledCluster(
        setup.kind, nodes=nodes, replicas=REPLICAS, settings=settings, proxy_port=0
    ) as cluster:
        ports = [port for _host, port in cluster.addresses]
        wait_healthy = partial(wait_for, partial(is_healthy, setup.kind, ports), what="the replicas to sync")
        wait_healthy()
        with in_background(*(partial(each.run, cluster.proxy_address[1]) for each in writers)):
            time.sleep(MIN_UPTIME_S)
            _take_longest_wait_ms(writers)
            for index in range(benchmark.times_quick if setup.quick else benchmark.times):
                cluster.kill(_primaries(cluster)[index % PRIMARIES].node_id)
                # Each shard's turn comes after `MIN_UPTIME_S`, so the failover backoff does not apply.
                time.sleep(MIN_UPTIME_S / PRIMARIES)
                wait_healthy()
                waits_ms.append(_take_longest_wait_ms(writers))
            _add_and_remove_shards(cluster)
        resharding_ms = _take_longest_wait_ms(writers)
    totals = sum((each.counts for each in writers), Counter[str]())
    return {
        **{name: totals[name] for name in ("errors", "duplicated", "lost", "acknowledged")},
        "longest wait": max(*waits_ms, resharding_ms),
        "median wait after a kill": statistics.median(waits_ms),
        "longest wait while resharding": resharding_ms,
    }


def _take_longest_wait_ms(writers: list[_Writer]) -> float:
    """Return the duration of the slowest request since the previous call."""
    longest_s = 0.0
    for each in writers:
        longest_s, each.longest_s = max(longest_s, each.longest_s), 0.0
    return 1_000 * longest_s


def _primaries(cluster: LocalCluster) -> list[NodeReport]:
    """Return the nodes that own slots, ordered by their slots."""
    return sorted((node for node in cluster.status().nodes if node.slots), key=lambda node: node.slots)


def _add_and_remove_shards(cluster: LocalCluster) -> None:
    original = {node.node_id for node in cluster.status().nodes}
    _run_command(cluster, "add-node", "--count", str(ADDED_SHARDS))
    _run_command(cluster, "rebalance")
    for node in _primaries(cluster):
        if node.node_id not in original:
            _run_command(cluster, "remove-node", node.node_id)


def _run_command(cluster: LocalCluster, *args: str) -> None:
    argv = [*pycluster_command(), *args, "--dir", str(cluster.directory)]
    result = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if result.returncode:
        raise BenchError(f"pycluster {args[0]} failed: {result.stderr.strip()}")

"""Runner for the CPU cost that Prometheus scrapes and the console impose on a node."""

import os
import signal
import time

from pycluster.bench import processes, redis_benchmark
from pycluster.bench.definitions.kinds.cluster import MetricsCost
from pycluster.bench.definitions.kinds.loads import KEY_RANGE
from pycluster.bench.fill import fill
from pycluster.bench.runners.cluster.monitoring import (
    MonitoredCluster,
    http_connection,
    http_get,
    monitored_cluster,
)
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import server_pid

CONSOLE_POLL_INTERVAL_S = 2
"""Polling interval of the console page."""
VALUE_BYTES = 100
SETTLE_S = 5.0
"""Time for the node's background big-key scan of the new keys, which costs more than the scrapes do."""


def measure_metrics_cost(benchmark: MetricsCost, setup: Setup) -> Measurements:
    """Measure the CPU time of a node that only serves monitoring requests, minus its idle CPU time.

    Under load, this cost is far below the noise between runs. The load therefore runs first, to populate the
    keys, counters and histograms that the replies are built from.

    Raises:
        BenchError: The load or an HTTP request failed.
    """
    with monitored_cluster(setup.kind, nodes=1, replicas=0) as cluster:
        node_pid = server_pid(cluster.node_port)
        fill(cluster.node_port, keys=KEY_RANGE, value_size=VALUE_BYTES)
        requests = benchmark.requests_quick if setup.quick else benchmark.requests
        redis_benchmark.run(cluster.node_port, command=("-t", "get"), requests=requests)
        time.sleep(SETTLE_S)
        before = _idle_cpu_percent(cluster, node_pid, benchmark.rest_s)
        node, metrics = _monitored_cpu_percent(
            cluster, node_pid, benchmark.watched_quick_s if setup.quick else benchmark.watched_s
        )
        # Use the lower baseline, so that unrelated work on the node is never subtracted from the result.
        idle_percent = min(before, _idle_cpu_percent(cluster, node_pid, benchmark.rest_s))
    return {
        "node's cpu": node - idle_percent,
        "metrics process's cpu": metrics,
        "node's cpu at rest": idle_percent,
    }


def _monitored_cpu_percent(cluster: MonitoredCluster, node_pid: int, seconds: int) -> tuple[float, float]:
    """Return the CPU usage of the node and of the metrics process while both pages are polled, in percent."""
    pids = (node_pid, cluster.metrics_pid)
    with http_connection(cluster.metrics_port) as scraper, http_connection(cluster.console_port) as browser:
        # Warm up: the first requests open connections and authenticate.
        http_get(scraper, "/metrics")
        http_get(browser, "/data")
        before_ns, start_s = [processes.cpu_ns(pid) for pid in pids], time.monotonic()
        for second in range(1, seconds + 1):
            time.sleep(max(start_s + second - time.monotonic(), 0))
            http_get(scraper, "/metrics")
            if second % CONSOLE_POLL_INTERVAL_S == 0:
                http_get(browser, "/data")
        node, metrics = (
            _cpu_percent(processes.cpu_ns(pid) - before, seconds)
            for pid, before in zip(pids, before_ns, strict=True)
        )
    return node, metrics


def _idle_cpu_percent(cluster: MonitoredCluster, node_pid: int, seconds: float) -> float:
    """Return the node's idle CPU usage. The metrics process is paused, as it would keep polling for its
    charts.
    """
    os.kill(cluster.metrics_pid, signal.SIGSTOP)
    try:
        before_ns, start_s = processes.cpu_ns(node_pid), time.monotonic()
        time.sleep(seconds)
        return _cpu_percent(processes.cpu_ns(node_pid) - before_ns, time.monotonic() - start_s)
    finally:
        os.kill(cluster.metrics_pid, signal.SIGCONT)


def _cpu_percent(used_ns: int, seconds: float) -> float:
    return 100 * used_ns / 1e9 / seconds

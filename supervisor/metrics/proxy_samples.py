"""The metrics of this host's proxy ports."""

from pycluster.supervisor.metrics.cluster_samples import instance_label
from pycluster.supervisor.metrics.exposition import MetricsPage
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.sample import Sample

GAUGES = {
    "connected_clients": "Number of clients connected to the proxy port",
    "node_connections": "Number of connections from the proxy port to nodes",
    "utilization": "Recent CPU time of the proxy port's busiest thread, in cores",
    "workers": "Number of threads that serve the proxy port",
}
COUNTERS = {
    "connections_received": "Client connections accepted by the proxy port",
    "panics": "Internal errors after which the proxy closed a connection of the port",
    "rejected_connections": "Client connections rejected by the proxy port",
    "refused_commands": "Commands that a cache port refused because they need a Redis port",
    "requests": "Requests received by the proxy port",
    "retries": "Requests that the proxy sent again after a redirect or a lost connection",
    "subscription_gaps": "Subscribers disconnected after a failure, because they may have missed messages",
    "timeouts": "Requests that failed because their shard stayed unavailable",
}


def add_proxy_metrics(page: MetricsPage, sample: Sample[NodeInfo]) -> None:
    """Add the metrics of each configured proxy port."""
    for each in sample.config.proxy_ports:
        port = page.series(instance=instance_label(sample.config.public_host, each.number))
        stats = sample.proxy_stats.get(each.number)
        port.gauge("pycluster_proxy_up", "Whether the proxy serves the port", int(stats is not None))
        kind = port.with_labels(kind=each.kind.lower())
        kind.gauge("pycluster_proxy_port_info", "The kind of port: redis, cache, memcached or proxy", 1)
        for name, value in (stats or {}).items():
            if name in GAUGES:
                port.gauge(f"pycluster_proxy_{name}", GAUGES[name], value)
            elif name in COUNTERS:
                port.counter(f"pycluster_proxy_{name}_total", COUNTERS[name], value)

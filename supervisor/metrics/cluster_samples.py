"""Cluster-level metrics: roles, slot ownership, unavailable data and failover counts."""

import socket
from collections import Counter

import attrs

from pycluster.cluster.view import WILDCARD_HOSTS, Health, NodeRecord
from pycluster.files.history import HISTORY_FILE_NAME, FailoverRecord, parse_failover_records, read_history
from pycluster.runtime.lifecycle.release import VERSION
from pycluster.supervisor.diagnostics.tail import Tail
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.metrics.exposition import MetricsPage, format_labels
from pycluster.supervisor.report.report import unavailable_shards
from pycluster.supervisor.stats.collector import Sample
from pycluster.supervisor.stats.node_stats import NodeStats

FAILOVER_REASONS = ("exited", "handed over", "hung", "not heard", "stopped", "unreachable")
"""The reasons for a failover. Each counter is exported from 0, because Prometheus sees no increase in a
series that first appears at 1.
"""
UNAVAILABLE_SHARDS_MAX = 100
LABEL_LENGTH_MAX = 200


@attrs.define
class FailoverCounters:
    """Counts the primary changes that this host performed. Each host records only the changes that it
    performed itself.
    """

    _tail: Tail
    _counts: Counter[str] = attrs.field(
        factory=lambda: Counter(dict.fromkeys(FAILOVER_REASONS, 0)), init=False
    )
    _lost_bytes: int = attrs.field(default=0, init=False)
    _last_unix_ms: int = attrs.field(default=0, init=False)

    @classmethod
    def from_directory(cls, directory: ClusterDirectory) -> "FailoverCounters":
        """Create the counters for a cluster, initialized from its history file."""
        path = directory.path / HISTORY_FILE_NAME
        # Start tailing before reading the history, so that a concurrent entry is counted twice rather than
        # missed.
        tail = Tail(HISTORY_FILE_NAME, path)
        tail.last_lines(0)
        failovers = cls(tail)
        failovers._count_failovers(read_history(path))
        return failovers

    def add_to(self, page: MetricsPage) -> None:
        """Add the current failover counters to `page`."""
        self._count_failovers(parse_failover_records(self._tail.new_lines()))
        name, help_text = "pycluster_failovers_total", "Primary changes performed by this host, by reason"
        for reason, count in sorted(self._counts.items()):
            page.add(name, "counter", help_text, count, format_labels(reason=reason))
        name, help_text = "pycluster_lost_bytes_total", "Bytes of replication stream lost in failovers"
        page.add(name, "counter", help_text, self._lost_bytes)
        name, help_text = (
            "pycluster_last_failover_timestamp_seconds",
            "Unix time of the last primary change performed by this host",
        )
        page.add(name, "gauge", help_text, self._last_unix_ms / 1_000)

    def _count_failovers(self, records: list[FailoverRecord]) -> None:
        for each in records:
            if each.before is None or each.reason == "started":
                continue
            self._counts[each.reason] += 1
            self._lost_bytes += each.lost_bytes or 0
            self._last_unix_ms = max(self._last_unix_ms, each.unix_ms)


def add_cluster_metrics(page: MetricsPage, gathered: Sample[NodeStats]) -> None:
    """Add the metrics that come from the bus."""
    config, bus = gathered.config, gathered.bus
    info_labels = format_labels(cluster_id=config.cluster_id, version=VERSION)
    page.add("pycluster_info", "gauge", "Cluster id and pycluster version of this host", 1, info_labels)
    page.add("pycluster_bus_up", "gauge", "Whether this host's bus is responding", int(bus is not None))
    if bus is None:
        return
    page.add("pycluster_epoch", "gauge", "Latest version of the cluster map", bus.current_epoch)
    local_ids = {plan.node_id for plan in config.active_nodes}
    for node in gathered.records.values():
        if node.node_id in local_ids:
            _add_member_metrics(page, node, gathered.primaries.get(node.shard_id))
    name, help_text = (
        "pycluster_waits",
        "Slots or ports that are unavailable for writes, and what they are waiting for",
    )
    for wait in unavailable_shards(bus)[:UNAVAILABLE_SHARDS_MAX]:
        data = f"port {wait.plain_port}" if wait.plain_port else wait.slots
        labels = format_labels(data=data[:LABEL_LENGTH_MAX], waits_for=wait.waits_for[:LABEL_LENGTH_MAX])
        page.add(name, "gauge", help_text, 1, labels)
    name, help_text = "pycluster_replication_stalls", "Writable shards with running replicas out of sync"
    page.add(name, "gauge", help_text, len(bus.stalls))


def instance_label(host: str, port: int) -> str:
    """Return a node's `instance` label. A wildcard address is replaced by the host name, to keep it
    unique.
    """
    return f"{socket.gethostname() if host in WILDCARD_HOSTS else host}:{port}"


def _add_member_metrics(page: MetricsPage, node: NodeRecord, primary: NodeRecord | None) -> None:
    instance = format_labels(instance=instance_label(node.host, node.port))
    primary_label = instance_label(primary.host, primary.port) if primary and primary is not node else ""
    shard = f"port {node.plain_port}" if node.plain_port else node.shard_id
    info_labels = format_labels(
        node_id=node.node_id, role=node.role.value, primary=primary_label, shard=shard
    )
    page.add(
        "pycluster_node_info",
        "gauge",
        "Id, role, primary and shard of the node",
        1,
        f"{instance},{info_labels}",
    )
    is_online = int(node.health is Health.ONLINE)
    page.add(
        "pycluster_node_online", "gauge", "Whether the cluster considers the node online", is_online, instance
    )
    page.add("pycluster_slots", "gauge", "Number of slots that the node owns", node.slot_count, instance)
    moving = sum(len(slots) for each in node.imports for slots in each.slots)
    page.add(
        "pycluster_slots_arriving", "gauge", "Number of slots being migrated to the node", moving, instance
    )

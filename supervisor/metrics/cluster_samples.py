"""Cluster-level metrics: hosts, roles, slot ownership, unavailable data and failover counts."""

import socket
from collections import Counter
from collections.abc import Sequence

from pycluster.cluster.history.loss import is_loss_unknown
from pycluster.cluster.history.record import FailoverRecord
from pycluster.cluster.map.fault_tolerance import effect_of_losing, hosts_by_zone
from pycluster.cluster.messages.delays import NO_DELAYS, Delays
from pycluster.cluster.messages.findings import Finding
from pycluster.cluster.view import WILDCARD_HOSTS, Health, NodeRecord
from pycluster.runtime.lifecycle.release import VERSION
from pycluster.shared_state.history import HISTORY_FILE_NAME, parse_failover_records, read_history
from pycluster.shared_state.lease_page import read_expiries
from pycluster.supervisor.diagnostics.tail import Tail
from pycluster.supervisor.directory.bus_state import lease_error
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.metrics.exposition import Series
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.report.report import unavailable_shards
from pycluster.supervisor.monitoring.sample import Sample

FAILOVER_REASONS = ("exited", "handed over", "hung", "not heard", "stopped", "unreachable")
"""The reasons for a failover. Each counter is exported from 0, because Prometheus sees no increase in a
series that first appears at 1.
"""
UNAVAILABLE_SHARDS_MAX = 100
LABEL_LENGTH_MAX = 200


class FailoverCounters:
    """Counts the primary changes that this host performed as the coordinator."""

    def __init__(self, directory: ClusterDirectory) -> None:
        """Initialize the counters from the cluster's history file."""
        self._counts = Counter(dict.fromkeys(FAILOVER_REASONS, 0))
        self._lost_bytes = 0
        self._unknown_losses = 0
        self._last_unix_ms = 0
        path = directory.path / HISTORY_FILE_NAME
        # Start tailing before reading the history, so that a concurrent entry is counted twice rather than
        # missed.
        self._tail = Tail(HISTORY_FILE_NAME, path)
        self._tail.last_lines(0)
        self._count_failovers(read_history(path))

    def add_to(self, cluster: Series) -> None:
        """Add the current failover counters to `cluster`."""
        self._count_failovers(parse_failover_records(self._tail.new_lines()))
        name, help_text = "pycluster_failovers_total", "Primary changes performed by this host, by reason"
        for reason, count in sorted(self._counts.items()):
            cluster.with_labels(reason=reason).counter(name, help_text, count)
        name = "pycluster_lost_bytes_total"
        cluster.counter(name, "Bytes of replication stream lost in failovers", self._lost_bytes)
        name = "pycluster_unknown_losses_total"
        cluster.counter(
            name, "Failovers that may have lost an unknown amount of writes", self._unknown_losses
        )
        help_text = "Unix time of the last primary change performed by this host"
        cluster.gauge("pycluster_last_failover_timestamp_seconds", help_text, self._last_unix_ms / 1_000)

    def _count_failovers(self, records: list[FailoverRecord]) -> None:
        for each in records:
            if each.is_replicated:
                continue
            self._lost_bytes += each.lost_bytes or 0
            self._unknown_losses += is_loss_unknown(each)
            if each.before is None or each.reason == "started":
                continue
            self._counts[each.reason] += 1
            self._last_unix_ms = max(self._last_unix_ms, each.unix_ms)


def add_cluster_metrics(cluster: Series, sample: Sample[NodeInfo]) -> None:
    """Add the state of the supervisor and the bus, and the metrics that come from the bus."""
    config, bus = sample.config, sample.bus
    identity = cluster.with_labels(cluster_id=config.cluster_id, version=VERSION)
    identity.gauge("pycluster_info", "Cluster id and pycluster version of this host", 1)
    cluster.gauge("pycluster_bus_up", "Whether this host's bus is responding", int(bus is not None))
    help_text = "Whether this host's supervisor is running and not suspended"
    cluster.gauge("pycluster_supervisor_up", help_text, int(sample.has_supervisor))
    if bus is None:
        return
    cluster.gauge("pycluster_epoch", "Latest version of the cluster map", bus.current_epoch)
    help_text = "Duration of a recent or running write of this host's cluster map, or 0 below 0.5 s"
    cluster.gauge("pycluster_state_write_seconds", help_text, bus.state_write_ms / 1_000)
    local_ids = {plan.node_id for plan in config.active_nodes}
    delays = {each.node_id: each.delays for each in bus.delayed}
    for node in sample.records.values():
        if node.node_id in local_ids:
            _add_member_metrics(cluster, node, sample.primaries.get(node.shard_id))
            _add_delay_metrics(cluster, node, delays.get(node.node_id, NO_DELAYS))
    help_text = "Slots or ports that are unavailable for writes, and what they are waiting for"
    for wait in unavailable_shards(bus)[:UNAVAILABLE_SHARDS_MAX]:
        data = f"port {wait.plain_port}" if wait.plain_port else wait.slots
        reason = wait.waits_for.partition("; ")[0]
        shard = cluster.with_labels(data=data[:LABEL_LENGTH_MAX], waits_for=reason[:LABEL_LENGTH_MAX])
        shard.gauge("pycluster_waits", help_text, 1)
    help_text = "Writable shards with running replicas out of sync"
    cluster.gauge("pycluster_replication_stalls", help_text, len(bus.stalls))
    help_text = "Restored pub/sub links to other hosts"
    cluster.counter("pycluster_pubsub_link_gaps_total", help_text, bus.pubsub_gaps)


def add_host_metrics(cluster: Series, host: HostState, failed: frozenset[str] = frozenset()) -> None:
    """Add this host's quorum status and the state of every host, so that the remaining hosts report a lost
    host. Raises `OSError` if the lease page cannot be read.
    """
    help_text = "Whether this host holds a lease from a majority of the voters"
    cluster.gauge("pycluster_has_quorum", help_text, int(lease_error(host.directory) is None))
    help_text = "Expiries of this host's lease, each of which delayed or refused writes"
    cluster.counter("pycluster_lease_expiries_total", help_text, read_expiries(host.directory.path)[0])
    help_text = "0 if a majority of the voters has declared the host unreachable"
    for each in host.hosts:
        address = f"{each.bus_host}:{each.bus_port}" if each.bus_port else ""
        series = cluster.with_labels(host_id=each.host_id, address=address)
        series.gauge("pycluster_host_up", help_text, int(not each.is_fenced))
    if host.state is not None and len(zones := hosts_by_zone(host.state.committed_map)) > 1:
        help_text = "Whether all shards would accept writes again after the loss of the zone"
        for zone, hosts in zones.items():
            effect = effect_of_losing(host.state.committed_map, hosts, host.config.ack_replicas, failed)
            cluster.with_labels(zone=zone).gauge(
                "pycluster_zone_loss_tolerated", help_text, int(effect.is_tolerated)
            )


def add_finding_metrics(cluster: Series, findings: Sequence[Finding]) -> None:
    """Add the number of findings of each kind and location."""
    faults = [each for each in findings if each.is_fault]
    for name, help_text, counted in (
        ("pycluster_findings", "Problems that `pycluster status` reports", findings),
        ("pycluster_faults", "The findings of refused writes, failed saves and failed checks", faults),
    ):
        for (kind, where), count in Counter((each.kind, each.where) for each in counted).items():
            cluster.with_labels(kind=kind, where=where).gauge(name, help_text, count)


def instance_label(host: str, port: int) -> str:
    """Return a node's `instance` label. A wildcard address is replaced by the host name, to keep it
    unique.
    """
    return f"{socket.gethostname() if host in WILDCARD_HOSTS else host}:{port}"


def _add_delay_metrics(cluster: Series, node: NodeRecord, delays: Delays) -> None:
    """Add the delays that the bus has measured, which include those of a node that does not respond."""
    member = cluster.with_labels(instance=instance_label(node.host, node.port))
    help_text = "Duration of the node's slowest recent or running write or fsync, or 0 below 0.5 s"
    member.gauge("pycluster_disk_latency_seconds", help_text, delays.disk_latency_ms / 1_000)
    help_text = "How long writes have been waiting for the node's disk, or 0 below 0.5 s"
    member.gauge("pycluster_write_stall_seconds", help_text, delays.write_stall_ms / 1_000)
    help_text = "Share of the last seconds in which the node waited for a CPU, or 0 below 0.5"
    member.gauge("pycluster_cpu_delay_ratio", help_text, delays.cpu_delay_ms / 1_000)


def _add_member_metrics(cluster: Series, node: NodeRecord, primary: NodeRecord | None) -> None:
    member = cluster.with_labels(instance=instance_label(node.host, node.port))
    primary_label = instance_label(primary.host, primary.port) if primary and primary is not node else ""
    shard = f"port {node.plain_port}" if node.plain_port else node.shard_id
    identity = member.with_labels(
        node_id=node.node_id, role=node.role.value, primary=primary_label, shard=shard
    )
    identity.gauge("pycluster_node_info", "Id, role, primary and shard of the node", 1)
    is_online = int(node.health is Health.ONLINE)
    member.gauge("pycluster_node_online", "Whether the cluster considers the node online", is_online)
    member.gauge("pycluster_slots", "Number of slots that the node owns", node.slot_count)
    moving = sum(len(slots) for each in node.imports for slots in each.slots)
    member.gauge("pycluster_slots_arriving", "Number of slots being migrated to the node", moving)

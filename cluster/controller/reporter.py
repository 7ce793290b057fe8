"""Reports the state of a host's incarnations to the coordinator, and resends the report until it is
acknowledged.
"""

from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.consensus.proposer import RESEND_INTERVAL_MS
from pycluster.cluster.controller.node_health import NodeHealth
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation
from pycluster.cluster.messages.peers import Ballot, HostReport
from pycluster.cluster.rules import FailoverRules


class HostReporter:
    """Tracks this host's latest report and whether the coordinator has acknowledged it.

    Args:
        first_seq: A sequence number above any used before the bus started, unless the state file was
            restored from a backup.
        rules: This host's failover rules.
        now_ms: The monotonic start time.
    """

    def __init__(self, first_seq: int, outbox: Outbox, rules: FailoverRules, *, now_ms: int) -> None:
        self._outbox = outbox
        self._rules = rules
        self._reported: object = None
        self._in_map: tuple[Incarnation, ...] = ()
        """The local incarnations that the cluster map names. Other changes of the map need no report."""
        self._in_map_inputs: tuple[int, int] | None = None
        self._seq = first_seq
        self._acked_seq = -1
        self._resend_ms = now_ms

    def handle_ack(self, seq: int) -> None:
        """Handle the coordinator's acknowledgement, whose sequence number may exceed any that this host has
        sent.
        """
        if seq > self._seq:
            # This host's state was restored from a backup: continue above the sequence numbers that it used
            # before.
            self._seq, self._reported = seq, None
        else:
            self._acked_seq = max(self._acked_seq, seq)

    def handle_time(self, nodes: NodeHealth, cluster_map: ClusterMap, ballot: Ballot, *, now_ms: int) -> None:
        """Send a report if the state or the coordinator has changed, or resend an unacknowledged one.

        `ballot` identifies the coordinator's term. The host id would not be enough, because the same host can
        be re-elected after losing all reports.
        """
        is_auto = cluster_map.placement.is_auto
        if (inputs := (nodes.change_count, cluster_map.version)) != self._in_map_inputs:
            self._in_map_inputs, self._in_map = inputs, _local_incarnations(cluster_map, nodes)
        state = (nodes.change_count, self._in_map, nodes.memory_change_count if is_auto else None, ballot)
        if state != self._reported:
            self._reported = state
            self._seq += 1
            self._acked_seq = -1
            self._resend_ms = now_ms
        if self._acked_seq >= self._seq or now_ms < self._resend_ms:
            return
        self._resend_ms = now_ms + RESEND_INTERVAL_MS
        exited = tuple(incarnation for incarnation in self._in_map if nodes.has_exited(incarnation))
        incarnations = nodes.reports()
        report = HostReport(
            seq=self._seq,
            incarnations=incarnations,
            knows_shard_modes=True,
            exited=exited,
            ack_replicas=self._rules.ack_replicas,
            fsync_always=self._rules.fsync_always,
            zone=self._rules.zone,
            memory=nodes.memory_reports() if is_auto else None,
            limits=nodes.memory_limits(),
            final_positions=tuple(
                end for incarnation in exited if (end := nodes.final_position_of(incarnation)) is not None
            ),
        )
        self._outbox.send(ballot.host_id, report)

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`handle_time` must next be called, or None if the latest report was
        acknowledged.
        """
        return self._resend_ms if self._acked_seq < self._seq else None


def _local_incarnations(cluster_map: ClusterMap, nodes: NodeHealth) -> tuple[Incarnation, ...]:
    """Return the incarnations of `nodes` that are a primary or in an in-sync set."""
    return tuple(
        incarnation
        for node_id in nodes.node_states
        if (shard := cluster_map.shard_of(node_id)) is not None
        for incarnation in (shard.primary, *shard.in_sync_set)
        if incarnation is not None and incarnation.node_id == node_id
    )

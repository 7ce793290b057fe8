"""Reports the state of a host's incarnations to the coordinator, and resends until it is acknowledged."""

from pycluster.cluster.care.health import NodeHealth
from pycluster.cluster.charter.charter import ClusterMap
from pycluster.cluster.messages.peers import Ballot, HostReport
from pycluster.cluster.rules import Rules
from pycluster.cluster.votes.ballots import REPEAT_MS
from pycluster.cluster.votes.outbox import Outbox


class Reporter:
    """Tracks this host's latest report and whether the coordinator has acknowledged it.

    Args:
        first_number: A sequence number above any used before the bus started, unless the state file was
            restored from a backup.
        rules: This host's failover rules.
        now_ms: The monotonic start time.
    """

    def __init__(self, first_number: int, outbox: Outbox, rules: Rules, *, now_ms: int) -> None:
        self._outbox = outbox
        self._rules = rules
        self._reported: tuple[int, Ballot] | None = None
        self._number = first_number
        self._heard = -1
        self._repeat_ms = now_ms

    def handle_heard(self, number: int) -> None:
        """Handle the coordinator's acknowledgement, whose sequence number may exceed any that this host has
        sent.
        """
        if number > self._number:
            # This host's state was restored from a backup: continue above the sequence numbers that it used
            # before.
            self._number, self._reported = number, None
        else:
            self._heard = max(self._heard, number)

    def handle_time(self, nodes: NodeHealth, cluster_map: ClusterMap, ballot: Ballot, *, now_ms: int) -> None:
        """Send a report if the state or the coordinator has changed, or resend an unacknowledged one.

        `ballot` identifies the coordinator's term. The host id would not be enough, because the same host can
        be re-elected after losing all reports.
        """
        state = (nodes.changes + cluster_map.version, ballot)
        if state != self._reported:
            self._reported = state
            self._number += 1
            self._heard = -1
            self._repeat_ms = now_ms
        if self._heard >= self._number or now_ms < self._repeat_ms:
            return
        self._repeat_ms = now_ms + REPEAT_MS
        named = [
            incarnation
            for shard in cluster_map.shards
            for incarnation in (shard.leader, *shard.in_sync_set)
            if incarnation
        ]
        ended = tuple(incarnation for incarnation in named if nodes.is_over(incarnation))
        report = HostReport(
            number=self._number,
            incarnations=nodes.reports(),
            ended=ended,
            ack_replicas=self._rules.ack_replicas,
            files_first=self._rules.files_first,
            ends=tuple(end for incarnation in ended if (end := nodes.end_of(incarnation)) is not None),
        )
        self._outbox.send(ballot.host_id, report)

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`handle_time` must next be called, or None if the latest report was
        acknowledged.
        """
        return self._repeat_ms if self._heard < self._number else None

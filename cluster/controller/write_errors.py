"""Triggers a switchover from a primary that refuses writes (a full or stalled disk, for example) to a
healthy replica.
"""

from collections.abc import Iterable

import attrs

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.readiness import is_disk_too_slow
from pycluster.cluster.map.cluster_map import Incarnation, MemberRecord, ShardRecord
from pycluster.cluster.messages.incarnations import IncarnationReport, ReplicationState

WRITE_ERROR_GRACE_MS = 2_000
"""How long the primary must refuse writes before a switchover starts. This gives nodes on the same disk time
to detect the fault too. The time for which the writes have stalled counts towards it.
"""

SWITCHOVER_COOLDOWN_MS = 30_000
"""The minimum interval between such switchovers, because every replica's disk may be nearly full."""


@attrs.define
class WriteErrorMonitor:
    """Decides when a shard should switch over because its primary refuses writes."""

    _refusing: Incarnation | None = None
    _due_ms: int | None = None
    _not_before_ms: int = 0

    def is_switchover_due(
        self,
        shard: ShardRecord,
        members: Iterable[MemberRecord],
        incarnations: IncarnationTable,
        *,
        now_ms: int,
    ) -> bool:
        """Whether a switchover should start now. If True, the caller must start it."""
        primary_report = None if shard.primary is None else incarnations.live_report(shard.primary)
        primary = None if primary_report is None else primary_report.data
        if (
            primary is None
            or not primary.write_error
            or not any(
                _is_promotable(each, primary) for each in incarnations.up_to_date_replicas(shard, members)
            )
        ):
            self._refusing = self._due_ms = None
            return False
        if self._due_ms is None or self._refusing != shard.primary:
            self._refusing = shard.primary
            refusing_since_ms = now_ms - primary.delays.write_stall_ms
            self._due_ms = max(refusing_since_ms + WRITE_ERROR_GRACE_MS, self._not_before_ms)
        if now_ms < self._due_ms:
            return False
        self._due_ms, self._not_before_ms = None, now_ms + SWITCHOVER_COOLDOWN_MS
        return True

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`is_switchover_due` will become true if nothing changes."""
        return self._due_ms


def _is_promotable(replica: IncarnationReport, primary: ReplicationState) -> bool:
    data = replica.data
    return data is not None and not (data.write_error or data.no_failover or is_disk_too_slow(data, primary))

"""Replica lag as a primary tracks it, and the limit on how much data a failover may lose."""

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

import attrs
from simulation.aof import FSYNC_MS
from simulation.exports import LogEntry
from simulation.slot_writers import InvariantViolationError

from pycluster.bus.runner.watched_process import OffsetHistory
from pycluster.cluster.consensus.leases import LEASE_DURATION_MS
from pycluster.cluster.replication_position import MAX_REPLICA_LAG_MS
from pycluster.cluster.view import ShardId

if TYPE_CHECKING:
    from simulation.processes import SimulatedNode
    from simulation.world import World

CHECK_INTERVAL_MS = 100.0
"""How often a primary checks its replicas."""
ACK_TIMEOUT_MS = 3_000.0
"""After this long without an acknowledgement, a replica is out of sync even if there are no writes."""
MARGIN_MS = 300.0
"""Tolerance for the moment at which a failover stops waiting for a node."""


@attrs.define(eq=False)
class ReplicaLagTracker:
    """A primary's record of which replicas are up to date, that is, have everything that it had a
    second ago.
    """

    up_to_date: tuple[str, ...] = ()
    _replicas: dict[str, SimulatedNode] = attrs.field(factory=dict)
    _offsets: OffsetHistory = attrs.field(factory=OffsetHistory)
    _next_check: float = 0.0

    @property
    def required_offset(self) -> int:
        """The offset that a replica must have reached, as the primary writes it to its heartbeat page."""
        return self._offsets.in_sync_offset

    def add_replica(self, replica: SimulatedNode) -> None:
        """Register a replica that has connected."""
        self._replicas[replica.incarnation.run_id] = replica

    def refresh(self, primary: SimulatedNode, now: float) -> bool:
        """Recompute the up-to-date replicas if a check is due; return whether they changed."""
        if now < self._next_check:
            return False
        self._next_check = now + CHECK_INTERVAL_MS
        self._offsets.record(len(primary.log), now_ms=int(now))
        before, needed = self.up_to_date, self.required_offset
        self.up_to_date = tuple(
            run_id
            for run_id, replica in sorted(self._replicas.items())
            if replica.is_alive
            and replica.upstream_run_id == primary.incarnation.run_id
            and primary.acked.get(run_id, 0) >= needed
            and now - replica.blocked_since < ACK_TIMEOUT_MS
        )
        return self.up_to_date != before


@attrs.define
class RollbackCheck:
    """S5: a new primary never lacks writes older than the lag limit that an available node has.

    Unacknowledged writes are exempt if the replicas could not reach the old primary, or if an in-sync replica
    replaces it in acknowledged mode. Such a replica is promoted at once, and no client has seen those writes.

    With an AOF, the files of every member count, even on a host that is down. A power cut may then cost one
    more fsync interval.
    """

    world: World
    _last: dict[ShardId, tuple[list[LogEntry], int, float]] = attrs.field(factory=dict)
    _writers: dict[ShardId, SimulatedNode] = attrs.field(factory=dict)
    _write_times: dict[int, float] = attrs.field(factory=dict)

    def handle_write(self, primary: SimulatedNode, shard_id: ShardId, write_id: int) -> None:
        """Record a write that the primary is about to append to its log."""
        now = self._write_times[write_id] = self.world.timeline.now
        self._last[shard_id] = (primary.log, len(primary.log) + 1, now)
        self._writers[shard_id] = primary

    def check(self, primary: SimulatedNode, shard_id: ShardId) -> None:
        """Check the log of a new primary at its first write."""
        log, length, last = self._last.get(shard_id, (primary.log, 0, 0.0))
        before = self._writers.get(shard_id)
        if before is not None and self.world.logs_before_reply and self.world.power_cut_at < last:
            self._check_answered_writes(primary, before)
        if before is not None and (before.was_unreachable or self._has_acknowledged_for(primary, before)):
            length = min(length, before.confirmed_offset)
        age_ms = MAX_REPLICA_LAG_MS + 3 * CHECK_INTERVAL_MS * self.world.pace
        if before is not None and not self.world.hosts[before.host_id].is_unimpaired_since(last):
            # The primary may have written for the rest of its lease after its last report.
            age_ms += LEASE_DURATION_MS
        self._compare(primary, log, length, last - age_ms, self.available_logs(shard_id, exclude=primary))
        if self.world.aof is not None and shard_id not in self.world.invariants.forced_shards:
            self._compare(primary, log, length, last - age_ms - FSYNC_MS, self._saved_logs(shard_id))

    def _check_answered_writes(self, primary: SimulatedNode, before: SimulatedNode) -> None:
        """S14: without a power cut, a Redis port loses no write that the previous primary has answered."""
        assert before.shard is not None
        length = before.answered_offset
        is_forced = before.shard.shard_id in self.world.invariants.forced_shards
        if not is_forced and primary.log[:length] != before.log[:length]:
            raise InvariantViolationError(
                f"S14: {primary.incarnation.run_id[-3:]} became primary without an answered write"
            )

    def _saved_logs(self, shard_id: ShardId) -> Iterator[Sequence[LogEntry]]:
        """Yield the logs in the files of the shard's members, except on hosts that were given up."""
        world = self.world
        for member in world.invariants.newest.members_by_shard.get(shard_id, ()):
            files = world.files.get(member.node_id)
            if files and files.shard_id == shard_id and not world.hosts[member.host_id].is_destroyed:
                yield files.log

    def _compare(
        self,
        primary: SimulatedNode,
        log: list[LogEntry],
        length: int,
        until: float,
        others: Iterable[Sequence[LogEntry]],
    ) -> None:
        """Check that none of `others` has more than `primary` of the writes in `log[:length]` up to the time
        `until`.
        """
        while length > 0 and self._write_time(log, length) > until:
            length -= 1
        common_length = _common_prefix_length(primary.log, log, length)
        if common_length == length:
            return
        for other in others:
            if _common_prefix_length(other, log, length) > common_length:
                raise InvariantViolationError(
                    f"S5: {primary.incarnation.run_id[-3:]} became primary without old writes that "
                    "another node has"
                )

    def _has_acknowledged_for(self, node: SimulatedNode, primary: SimulatedNode) -> bool:
        shard = primary.shard
        if shard is None or not (self.world.ack_replicas or shard.is_replicated):
            return False
        return node.incarnation in shard.in_sync_set

    def _write_time(self, log: list[LogEntry], length: int) -> float:
        entry = log[length - 1]
        # A slot deletion has no timestamp; it is dated by the write that follows it.
        return self._write_times.get(entry, 0.0) if isinstance(entry, int) else float("inf")

    def available_logs(self, shard_id: ShardId, *, exclude: SimulatedNode) -> Iterator[Sequence[LogEntry]]:
        """Yield the logs of nodes that are available, or that restart early enough for the failover to wait
        for them.
        """
        world = self.world
        _log, _length, last = self._last.get(shard_id, ([], 0, 0.0))
        start_deadline = last + world.rules.node_timeout_ms - MARGIN_MS
        processes = {process.incarnation.node_id: process for process in world.live_processes()}
        for node_id, member in world.members.items():
            host = world.hosts[member.host_id]
            if member.shard_id != shard_id or node_id == exclude.incarnation.node_id:
                continue
            if not host.is_unimpaired_since(last - MARGIN_MS):
                continue
            process = processes.get(node_id)
            if process is None:
                files, returns_at = world.files.get(node_id), world.restarts_at.get(node_id, start_deadline)
                if files is not None and files.shard_id == shard_id and returns_at < start_deadline:
                    yield files.log
            elif (
                process.is_running and not process.has_foreign_data and process.stable_since < start_deadline
            ):
                yield process.log


def _common_prefix_length(log: Sequence[LogEntry], reference: list[LogEntry], length: int) -> int:
    """Return the length of the common prefix of two logs, at most `length`."""
    low, high = 0, min(length, len(log))
    while low < high:
        middle = (low + high + 1) // 2
        is_equal = list(log[low:middle]) == reference[low:middle]
        low, high = (middle, high) if is_equal else (low, middle - 1)
    return low

"""Replica lag as a primary tracks it, and the limit on how much data a failover may lose."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import attrs
from simulation.exports import Entry
from simulation.slot_writers import BrokenRuleError

from pycluster.bus.runner.watched_process import OffsetHistory
from pycluster.cluster.replication_position import MAX_REPLICA_LAG_MS
from pycluster.cluster.view import ShardId

if TYPE_CHECKING:
    from simulation.processes import Process
    from simulation.world import World

LOOK_MS = 100.0
"""How often a primary checks its replicas."""
SILENT_MS = 3_000.0
"""After this long without an acknowledgement, a replica is out of sync even if there are no writes."""
MARGIN_MS = 300.0
"""Tolerance for the moment at which a failover stops waiting for a node."""


@attrs.define(eq=False)
class Counting:
    """A primary's record of which replicas are up to date, that is, have everything that it had a
    second ago.
    """

    runs: tuple[str, ...] = ()
    _followers: dict[str, "Process"] = attrs.field(factory=dict)
    _past: OffsetHistory = attrs.field(factory=OffsetHistory)
    _next: float = 0.0

    def handle_follower(self, replica: "Process") -> None:
        """Register a replica that has connected."""
        self._followers[replica.incarnation.run_id] = replica

    def look(self, primary: "Process", now: float) -> bool:
        """Recompute the up-to-date replicas if a check is due; return whether they changed."""
        if now < self._next:
            return False
        self._next = now + LOOK_MS
        self._past.record(len(primary.log), now_ms=int(now))
        before, needed = self.runs, self._past.in_sync_offset
        self.runs = tuple(
            run_id
            for run_id, replica in sorted(self._followers.items())
            if replica.is_alive
            and replica.follows == primary.incarnation.run_id
            and primary.acked.get(run_id, 0) >= needed
            and now - replica.blocked_since < SILENT_MS
        )
        return self.runs != before


@attrs.define
class Forward:
    """S5: a new primary never lacks writes older than the node timeout that an available node has.

    The exception is the unacknowledged writes of a primary that its replicas could not reach.
    """

    world: "World"
    _last: dict[ShardId, tuple[list[Entry], int, float]] = attrs.field(factory=dict)
    _writers: dict[ShardId, "Process"] = attrs.field(factory=dict)
    _times: dict[int, float] = attrs.field(factory=dict)

    def handle_write(self, primary: "Process", shard_id: ShardId, number: int) -> None:
        """Record a write that the primary is about to append to its log."""
        now = self._times[number] = self.world.timeline.now
        self._last[shard_id] = (primary.log, len(primary.log) + 1, now)
        self._writers[shard_id] = primary

    def check(self, primary: "Process", shard_id: ShardId) -> None:
        """Check the log of a new primary at its first write."""
        log, length, last = self._last.get(shard_id, (primary.log, 0, 0.0))
        before = self._writers.get(shard_id)
        if before is not None and before.was_unreachable:
            length = min(length, before.confirmed)
        age_ms = max(self.world.rules.node_timeout_ms, MAX_REPLICA_LAG_MS + 3 * LOOK_MS)
        while length > 0 and self._time(log, length) > last - age_ms:
            length -= 1
        here = _common(primary.log, log, length)
        if here == length:
            return
        for other in self.heard(shard_id, but=primary):
            if _common(other, log, length) > here:
                raise BrokenRuleError(
                    f"S5: {primary.incarnation.run_id[-3:]} became primary without old writes that another node has"
                )

    def _time(self, log: list[Entry], length: int) -> float:
        entry = log[length - 1]
        # A slot deletion has no timestamp; it is dated by the write that follows it.
        return self._times.get(entry, 0.0) if isinstance(entry, int) else float("inf")

    def heard(self, shard_id: ShardId, *, but: "Process") -> Iterator[Sequence[Entry]]:
        """Yield the logs of nodes that are available, or that restart early enough for the failover to wait
        for them.
        """
        world = self.world
        _log, _length, last = self._last.get(shard_id, ([], 0, 0.0))
        begun_by = last + world.rules.node_timeout_ms - MARGIN_MS
        processes = {process.incarnation.node_id: process for process in world.living()}
        for node_id, member in world.members.items():
            host = world.hosts[member.host_id]
            if member.shard_id != shard_id or node_id == but.incarnation.node_id:
                continue
            if not host.is_well or host.steady_since > last - MARGIN_MS:
                continue
            process = processes.get(node_id)
            if process is None:
                files, returns_at = world.files.get(node_id), world.returns_at.get(node_id, begun_by)
                if files is not None and files.shard_id == shard_id and returns_at < begun_by:
                    yield files.log
            elif process.is_running and not process.is_foreign and process.steady_since < begun_by:
                yield process.log


def _common(log: Sequence[Entry], official: list[Entry], length: int) -> int:
    """Return the length of the common prefix of two logs, at most `length`."""
    low, high = 0, min(length, len(log))
    while low < high:
        middle = (low + high + 1) // 2
        is_equal = list(log[low:middle]) == official[low:middle]
        low, high = (middle, high) if is_equal else (low, middle - 1)
    return low

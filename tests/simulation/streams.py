"""Replication between simulated nodes: on each tick, a replica copies part of its primary's log."""

from functools import partial
from typing import TYPE_CHECKING

from simulation.aof import BACKLOG_LENGTH
from simulation.processes import SimulatedNode

from pycluster.cluster.messages.incarnations import ProbeReport

if TYPE_CHECKING:
    from simulation.world import World

REPLICATE_MS = 10.0
PROBE_TIMEOUT_MS = 1_200.0
SYNC_MS = 50.0
"""The maximum duration of a full sync, unless a fault delays it."""


class ReplicationStreams:
    """All replication links between primaries and replicas."""

    def __init__(self, world: World) -> None:
        self._world = world
        world.timeline.after(REPLICATE_MS, self._tick)

    def _tick(self) -> None:
        world = self._world
        for process in world.live_processes():
            if process.is_running and process.is_primary:
                world.exports.advance(process)
                if process.lag_tracker.refresh(process, world.timeline.now):
                    self._report_state(process)
            elif process.is_running and not process.is_fenced and not process.is_loading:
                self._replicate(process)
        world.timeline.after(REPLICATE_MS * world.pace, self._tick)

    def _replicate(self, process: SimulatedNode) -> None:
        """Copy a random part of the primary's log that the replica lacks."""
        primary = self._reachable_primary(process)
        if primary is None:
            if process.upstream_run_id is not None:
                process.disconnect_from_primary()
                self._report_state(process)
            return
        if (process.host_id, primary.host_id) in self._world.network.blocked:
            # The link, if there is one, still appears to be up.
            process.blocked_since = min(process.blocked_since, self._world.timeline.now)
            return
        process.blocked_since = float("inf")
        is_link_down = (
            process.flap_interval_ms > 0 and (self._world.timeline.now // process.flap_interval_ms) % 2 > 0
        )
        if process.upstream_run_id != primary.incarnation.run_id:
            if (
                is_link_down
                or not process.may_replicate_from(primary)
                or not self._has_synced(process, primary)
            ):
                return
            process.upstream_run_id = primary.incarnation.run_id
            process.adopt_history(primary)
            process.has_foreign_data = False
            process.has_replicated = True
            primary.lag_tracker.add_replica(process)
            self._report_state(process)
        elif is_link_down:
            # The primary closes the link again, because the pending data exceeds its output buffer limit.
            process.disconnect_from_primary()
            self._report_state(process)
            return
        lag = len(primary.log) - len(process.log)
        if lag > 0 and not process.is_slow and not process.flap_interval_ms:
            process.log += primary.log[len(process.log) :][: self._world.rng.randrange(lag + 1)]
        if process.adopt_history(primary):
            self._report_state(process)
        if primary.acked.get(process.incarnation.run_id) != len(process.log):
            acknowledge = partial(primary.handle_ack, process.incarnation.run_id, len(process.log))
            self._world.timeline.after(self._world.rng.random() * 2, acknowledge)

    def _has_synced(self, process: SimulatedNode, primary: SimulatedNode) -> bool:
        """Whether the replica can continue from the primary's stream. Without a common history, it needs a
        full sync first.
        """
        aof = self._world.aof
        is_in_backlog = aof is None or len(primary.log) - len(process.log) <= BACKLOG_LENGTH
        if process.replication_id and is_in_backlog and primary.log[: len(process.log)] == process.log:
            return True
        now, (run_id, until) = self._world.timeline.now, process.full_sync
        if run_id != primary.incarnation.run_id:
            sync_ms = (
                self._world.sync_ms.get(process.incarnation.node_id, 0.0) + self._world.rng.random() * SYNC_MS
            )
            process.full_sync = (primary.incarnation.run_id, now + sync_ms)
            return False
        if now < until:
            return False
        process.log, process.data_version, process.full_sync = (
            list(primary.log),
            primary.data_version,
            ("", 0.0),
        )
        if aof is not None:
            aof.begin_rewrite(process)
        return True

    def drain(self, process: SimulatedNode) -> None:
        """Apply what a replica's socket has buffered: the rest of the log, if the primary ran on the same
        host.
        """
        shard = process.shard
        primary = None if shard is None else self._world.process(shard.primary)
        is_linked = (
            primary is not None
            and process.upstream_run_id == primary.incarnation.run_id
            and not process.flap_interval_ms
        )
        if primary is not None and is_linked and primary.host_id == process.host_id:
            process.log += primary.log[len(process.log) :]
            process.adopt_history(primary)

    def probe(self, process: SimulatedNode, probe_round: int) -> None:
        """Have a node try to connect to the other nodes of its shard, unless it is probing already."""
        world = self._world
        if process.is_probing or process.shard is None:
            return
        members = [each for each in world.members.values() if each.shard_id == process.shard.shard_id]
        peers = {member.node_id for member in members} - {process.incarnation.node_id}
        reachable = peers & {
            each.incarnation.node_id
            for each in world.live_processes()
            if world.network.connects(process.host_id, each.host_id)
        }

        primary = world.process(process.shard.primary)
        if primary is not None and primary.incarnation.node_id in peers - reachable:
            primary.unreachable_offset = len(primary.log)

        def report() -> None:
            process.is_probing = False
            process.probe = ProbeReport(
                round=probe_round,
                reachable=tuple(sorted(reachable)),
                unreachable=tuple(sorted(peers - reachable)),
            )
            if process.is_running:
                self._report_state(process)

        process.is_probing = True
        world.timeline.after(1 if reachable == peers else PROBE_TIMEOUT_MS, report)

    def _reachable_primary(self, process: SimulatedNode) -> SimulatedNode | None:
        """Return the replica's primary if it is running and reachable in both directions."""
        primary = None if process.shard is None else self._world.process(process.shard.primary)
        if primary is None or not primary.is_running or not primary.is_primary:
            return None
        network = self._world.network
        is_linked = network.reaches(primary.host_id, process.host_id) and network.reaches(
            process.host_id, primary.host_id
        )
        return primary if is_linked else None

    def _report_state(self, process: SimulatedNode) -> None:
        host = self._world.hosts[process.host_id]
        host.deliver_state(process)
        host.run_core()

"""Faults in the data path: replication, loading files, and restoring disks from backups."""

import random
from collections.abc import Callable

import attrs
from simulation.hosts import SimulatedHost
from simulation.processes import SimulatedNode
from simulation.world import DataFiles, World

from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.view import NodeId

BACKUP_MS = 4_000


@attrs.define(eq=False)
class Backups:
    """The most recent periodic backup of every host's disk."""

    world: World
    states: dict[str, PersistentState] = attrs.field(factory=dict)
    files: dict[NodeId, DataFiles] = attrs.field(factory=dict)
    taken_at: float = 0.0

    def take(self) -> None:
        """Take a backup now and schedule the next one."""
        self.states = {host_id: host.disk for host_id, host in self.world.hosts.items()}
        self.files, self.taken_at = dict(self.world.files), self.world.timeline.now
        self.world.timeline.after(BACKUP_MS, self.take)

    def restore(self, host: SimulatedHost) -> None:
        """Restore `host` from the backup, but only if its bus is still down, and all other hosts are healthy
        and have been up since the backup was taken.
        """
        if host.core is not None:
            return
        others = [other for other in self.world.hosts.values() if other is not host]
        if not all(other.is_healthy and other.started_at < self.taken_at for other in others):
            return
        host.disk = self.states.get(host.host_id, host.disk)
        for node_id, member in self.world.members.items():
            if member.host_id == host.host_id and node_id in self.files:
                self.world.files[node_id] = self.files[node_id]


class DataFaults:
    """One method per fault kind. Each returns a function that undoes the fault."""

    def __init__(self, world: World) -> None:
        self._world = world

    def flap(self, process: SimulatedNode, rng: random.Random) -> Callable[[], None]:
        """Make a replica's link disconnect repeatedly without transferring any data."""
        process.flap_interval_ms = rng.uniform(30, 600)

        def undo() -> None:
            process.flap_interval_ms = 0.0

        return undo

    def reject_writes(self, process: SimulatedNode) -> Callable[[], None]:
        """Make a node reject writes because its disk is full."""
        process.rejects_writes = True

        def undo() -> None:
            process.rejects_writes = False

        return undo

    def delay(self, node_id: NodeId, rng: random.Random) -> Callable[[], None]:
        """Slow down a node's file loading and full sync, possibly beyond every timeout."""
        self._world.load_ms[node_id] = rng.uniform(200, 8_000)
        self._world.sync_ms[node_id] = rng.choice((2_000, 10_000, 1e9))

        def undo() -> None:
            self.reset_speed([node_id])

        return undo

    def delay_rewrite(self, node_id: NodeId, rng: random.Random) -> None:
        """Give a node so much data that each rewrite of its AOF takes many seconds."""
        if self._world.aof is not None:
            self._world.aof.rewrite_ms[node_id] = rng.uniform(2_000, 30_000)

    def reset_speed(self, node_ids: list[NodeId]) -> None:
        """Restore the normal loading, sync and rewrite speed of these nodes."""
        for node_id in node_ids:
            self._world.load_ms.pop(node_id, None)
            self._world.sync_ms.pop(node_id, None)
            if self._world.aof is not None:
                self._world.aof.rewrite_ms.pop(node_id, None)
        for process in self._world.live_processes():
            if process.incarnation.node_id in node_ids:
                process.full_sync = ("", 0.0)

"""Faults in the data path: replication, loading files, and restoring disks from backups."""

import random
from collections.abc import Callable

import attrs
from simulation.hosts import SimulatedHost
from simulation.processes import Process
from simulation.world import Files, World

from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.view import NodeId

BACKUP_MS = 4_000


@attrs.define(eq=False)
class Backups:
    """The most recent periodic backup of every host's disk."""

    world: World
    memories: dict[str, PersistentState] = attrs.field(factory=dict)
    files: dict[NodeId, Files] = attrs.field(factory=dict)
    made: float = 0.0

    def make(self) -> None:
        """Take a backup now and schedule the next one."""
        self.memories = {host_id: host.disk for host_id, host in self.world.hosts.items()}
        self.files, self.made = dict(self.world.files), self.world.timeline.now
        self.world.timeline.after(BACKUP_MS, self.make)

    def restore(self, host: SimulatedHost) -> None:
        """Restore `host` from the backup, but only if all other hosts are healthy and have been up since it
        was taken.
        """
        others = [other for other in self.world.hosts.values() if other is not host]
        if not all(other.is_well and other.began < self.made for other in others):
            return
        host.disk = self.memories.get(host.host_id, host.disk)
        for node_id, member in self.world.members.items():
            if member.host_id == host.host_id and node_id in self.files:
                self.world.files[node_id] = self.files[node_id]


class DataFaults:
    """One method per fault kind. Each returns a function that undoes the fault."""

    def __init__(self, world: World) -> None:
        self._world = world

    def flap(self, process: Process, rng: random.Random) -> Callable[[], None]:
        """Make a replica's link disconnect repeatedly without transferring any data."""
        process.flaps_ms = rng.uniform(30, 600)

        def mend() -> None:
            process.flaps_ms = 0.0

        return mend

    def refuse(self, process: Process) -> Callable[[], None]:
        """Make a node reject writes because its disk is full."""
        process.refuses = True

        def mend() -> None:
            process.refuses = False

        return mend

    def delay(self, node_id: NodeId, rng: random.Random) -> Callable[[], None]:
        """Slow down a node's file loading and full sync, possibly beyond every timeout."""
        self._world.load_ms[node_id] = rng.uniform(200, 8_000)
        self._world.sync_ms[node_id] = rng.choice((2_000, 10_000, 1e9))

        def mend() -> None:
            self.hurry([node_id])

        return mend

    def hurry(self, node_ids: list[NodeId]) -> None:
        """Restore the normal loading and sync speed of these nodes."""
        for node_id in node_ids:
            self._world.load_ms.pop(node_id, None)
            self._world.sync_ms.pop(node_id, None)
        for process in self._world.living():
            if process.incarnation.node_id in node_ids:
                process.sync = ("", 0.0)

"""The nodes' append-only files, which lag behind their memory.

A crash of a primary's process loses the writes that have not reached the kernel. An AOF is fsynced once a
second, and a power cut loses the rest. A full sync replaces only the memory: the old files stay until a
rewrite has finished.
"""

from functools import partial
from typing import TYPE_CHECKING

from pycluster.cluster.view import NodeId

if TYPE_CHECKING:
    from simulation.processes import SimulatedNode
    from simulation.world import World

FSYNC_MS = 1_000.0
WRITE_DELAY_MS = 50.0
"""The maximum time until a write reaches the kernel. It is long, so that crashes often interrupt it."""
REWRITE_MS = 200.0
"""The maximum duration of a rewrite, unless a fault delays it."""
REWRITE_POLL_MS = 20.0
BACKLOG_LENGTH = 50
"""A replica that has missed more writes needs a full sync."""


class AppendOnlyFiles:
    """Writes the AOF of every node to `World.files`."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.rewrite_ms: dict[NodeId, float] = {}
        """Extra time that each node needs for a rewrite."""
        world.timeline.after(FSYNC_MS, self._fsync)

    def append(self, primary: SimulatedNode) -> None:
        """Pass a primary's latest write to the kernel after a delay."""
        delay_ms = self._world.rng.random() * WRITE_DELAY_MS
        self._world.timeline.after(delay_ms, partial(primary.handle_logged, len(primary.log)))

    def handle_crash(self, process: SimulatedNode) -> None:
        """Keep what the kernel has of the AOF of a process that is killed."""
        self._world.save_files(process, length=process.logged_offset if process.is_primary else None)

    def begin_rewrite(self, process: SimulatedNode) -> None:
        """Start a new AOF after a full sync."""
        now = self._world.timeline.now
        process.rewrite_ends_at = ends_at = now + self._world.rng.random() * REWRITE_MS
        self._world.timeline.at(ends_at, partial(self._advance_rewrite, process, ends_at))

    def _advance_rewrite(self, process: SimulatedNode, ends_at: float) -> None:
        world = self._world
        if not process.is_alive or process.rewrite_ends_at != ends_at:
            return
        delay_ms = self.rewrite_ms.get(process.incarnation.node_id, 0.0)
        if not process.is_running or process.rejects_writes or world.timeline.now < ends_at + delay_ms:
            world.timeline.after(REWRITE_POLL_MS, partial(self._advance_rewrite, process, ends_at))
            return
        process.rewrite_ends_at = None
        world.save_files(process)
        world.hosts[process.host_id].handle_loaded(process)

    def _fsync(self) -> None:
        for process in self._world.live_processes():
            if not process.is_loading:
                self._world.save_files(process)
                process.handle_logged(len(process.log))
        self._world.timeline.after(FSYNC_MS, self._fsync)

"""Faults of node processes and their replication links."""

import random
from functools import partial

from simulation.data_faults import DataFaults
from simulation.processes import SimulatedNode
from simulation.temporary_faults import FAULT_DURATION_MAX_MS, TemporaryFaults
from simulation.world import World


class NodeFaults(TemporaryFaults):
    """One method per fault kind. Each returns a description for the log."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.data = DataFaults(world)

    def kill_node(self, rng: random.Random) -> str:
        """Kill a process; the supervisor restarts it."""
        process = _pick(rng, self.world.live_processes())
        if process is None:
            return "skip kill_node: no live process"
        self.world.kill(process.incarnation)
        is_primary = process.shard is not None and process.shard.primary == process.incarnation
        return f"kill {process.incarnation.node_id[-2:]}{', a primary' if is_primary else ''}"

    def stop_node(self, rng: random.Random) -> str:
        """Stop a process, as SIGSTOP does, and resume it later."""
        process = _pick(rng, [process for process in self.world.live_processes() if process.is_running])
        if process is None:
            return "skip stop_node: no running process"
        process.is_stopped = True
        self.undo_later(rng, partial(self._resume, process), FAULT_DURATION_MAX_MS)
        return f"stop {process.incarnation.node_id[-2:]}"

    def slow_copy(self, rng: random.Random) -> str:
        """Stall a replica while its link stays up."""
        process = _pick(rng, self.world.live_processes())
        if process is None:
            return "skip slow_copy: no live process"
        process.is_slow = True

        def undo() -> None:
            process.is_slow = False

        self.undo_later(rng, undo, FAULT_DURATION_MAX_MS)
        return f"stall replication on {process.incarnation.node_id[-2:]}"

    def end_node(self, rng: random.Random) -> str:
        """Restart a node gracefully."""
        process = _pick(rng, [process for process in self.world.live_processes() if process.is_running])
        if process is None:
            return "skip end_node: no running process"
        self.world.restart_gracefully(process)
        return f"restart {process.incarnation.node_id[-2:]}"

    def flap_link(self, rng: random.Random) -> str:
        """Make a replica's link disconnect repeatedly."""
        process = _pick(rng, self.world.live_processes())
        if process is None:
            return "skip flap_link: no live process"
        self.undo_later(rng, self.data.flap(process, rng), 2 * FAULT_DURATION_MAX_MS)
        return f"flap the link of {process.incarnation.node_id[-2:]}"

    def delay_node(self, rng: random.Random) -> str:
        """Slow down file loading and full sync for a node's next incarnation."""
        node_id = rng.choice(sorted(self.world.members))
        self.undo_later(rng, self.data.delay(node_id, rng), 2 * FAULT_DURATION_MAX_MS)
        return f"slow down loading on {node_id[-2:]}"

    def delay_rewrite(self, rng: random.Random) -> str:
        """Slow down the AOF rewrites of a node until the faults end."""
        node_id = rng.choice(sorted(self.world.members))
        self.data.delay_rewrite(node_id, rng)
        return f"slow down rewrites on {node_id[-2:]}"

    def refuse_writes(self, rng: random.Random) -> str:
        """Make a node reject writes because it cannot save."""
        process = _pick(rng, self.world.live_processes())
        if process is None:
            return "skip refuse_writes: no live process"
        self.undo_later(rng, self.data.reject_writes(process), FAULT_DURATION_MAX_MS)
        return f"reject writes on {process.incarnation.node_id[-2:]}"

    def _resume(self, process: SimulatedNode) -> None:
        process.is_stopped, process.stable_since = False, self.world.timeline.now


def _pick(rng: random.Random, processes: list[SimulatedNode]) -> SimulatedNode | None:
    return rng.choice(processes) if processes else None

"""Disks and processes with a latency from 1 ms to 10 s."""

import random
from collections.abc import Callable

from simulation.hosts import FAST_DISK_MS, SimulatedHost
from simulation.processes import SimulatedNode
from simulation.temporary_faults import TemporaryFaults
from simulation.world import World

LATENCIES_MS = (1, 10, 100, 300, 700, 1_500, 3_000, 10_000)
DURATION_MAX_MS = 20_000
NODE_RUN_MS, HOST_RUN_MS = 15, 120
"""How long a throttled node or host runs between its pauses: enough to handle the events that are pending."""


class LatencyFaults(TemporaryFaults):
    """One method per fault kind. Each returns a description for the log."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.throttle = Throttle(world)

    def delay_disk(self, rng: random.Random) -> str:
        """Delay every write to a host's disk, and sometimes the writes of its clients too."""
        host = rng.choice(list(self.world.hosts.values()))
        self._delay_disk(rng, host, rng.choice(LATENCIES_MS))
        return f"disk of {host.host_id[-2:]} takes {host.disk_ms} ms"

    def delay_all_disks(self, rng: random.Random) -> str:
        """Delay the disks of all hosts, as shared storage does."""
        latency_ms = rng.choice(LATENCIES_MS)
        for host in self.world.hosts.values():
            self._delay_disk(rng, host, latency_ms)
        return f"all disks take {latency_ms} ms"

    def block_on_disk(self, rng: random.Random) -> str:
        """Make a node's event loop wait for the disk, as in a page fault."""
        if not (processes := self.world.live_processes()):
            return "skip block_on_disk: no live process"
        process = rng.choice(processes)
        process.is_in_disk_wait = True

        def undo() -> None:
            process.is_in_disk_wait, process.stable_since = False, self.world.timeline.now

        self.undo_later(rng, undo, max(LATENCIES_MS))
        return f"block {process.incarnation.node_id[-2:]} on its disk"

    def throttle_node(self, rng: random.Random) -> str:
        """Let a node run only briefly between pauses."""
        if not (processes := self.world.live_processes()):
            return "skip throttle_node: no live process"
        process, pause_ms = rng.choice(processes), rng.choice(LATENCIES_MS)
        self.undo_later(rng, self.throttle.start(process, pause_ms), DURATION_MAX_MS)
        return f"throttle {process.incarnation.node_id[-2:]} with pauses of {pause_ms} ms"

    def throttle_host(self, rng: random.Random) -> str:
        """Let a host's bus and nodes run only briefly between pauses."""
        host, pause_ms = rng.choice(list(self.world.hosts.values())), rng.choice(LATENCIES_MS)
        self.undo_later(rng, self.throttle.start(host, pause_ms), DURATION_MAX_MS)
        return f"throttle host {host.host_id[-2:]} with pauses of {pause_ms} ms"

    def _delay_disk(self, rng: random.Random, host: SimulatedHost, latency_ms: int) -> None:
        host.disk_ms, host.writes_wait_for_disk = latency_ms, rng.random() < 0.5

        def undo() -> None:
            host.disk_ms, host.writes_wait_for_disk = FAST_DISK_MS, False

        self.undo_later(rng, undo, DURATION_MAX_MS)


class Throttle:
    """Suspends and resumes nodes and hosts periodically."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._throttled: dict[SimulatedNode | SimulatedHost, object] = {}

    def start(self, target: SimulatedNode | SimulatedHost, pause_ms: float) -> Callable[[], None]:
        """Throttle `target` instead of any earlier throttling, and return a function that ends it."""
        self._throttled[target] = token = object()
        run_ms = NODE_RUN_MS if isinstance(target, SimulatedNode) else HOST_RUN_MS

        def pause() -> None:
            if self._throttled.get(target) is token:
                target.is_stopped = True
                self._world.timeline.after(pause_ms, resume)

        def resume() -> None:
            if self._throttled.get(target) is token:
                self._resume(target)
                self._world.timeline.after(run_ms, pause)

        def stop() -> None:
            if self._throttled.get(target) is token:
                del self._throttled[target]
                self._resume(target)

        pause()
        return stop

    def stop_all(self) -> None:
        """Suspend nothing any more. The caller resumes what is suspended now."""
        self._throttled.clear()

    def _resume(self, target: SimulatedNode | SimulatedHost) -> None:
        target.is_stopped = False
        if isinstance(target, SimulatedNode):
            target.resumed_at = target.stable_since = self._world.timeline.now
            self._world.hosts[target.host_id].run_core()
        else:
            target.impaired_at = self._world.timeline.now
            target.run_core()

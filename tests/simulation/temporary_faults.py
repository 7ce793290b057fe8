"""The base class of faults that are undone after a random delay."""

import random
from collections.abc import Callable

from simulation.hosts import SimulatedHost
from simulation.world import World

FAULT_DURATION_MAX_MS = 6_000


class TemporaryFaults:
    """Schedules the undoing of faults, and tracks since when each host has been stable."""

    def __init__(self, world: World) -> None:
        self.world = world

    def undo_later(self, rng: random.Random, undo: Callable[[], None], max_delay_ms: float) -> None:
        """Call `undo` after a random delay of at most `max_delay_ms`."""

        def finish() -> None:
            undo()
            self.mark_unstable(*self.world.hosts.values())

        self.world.timeline.after(rng.uniform(50, max_delay_ms), finish)

    def mark_unstable(self, *hosts: SimulatedHost) -> None:
        """Restart the stability period of these hosts."""
        for host in hosts:
            host.stable_since = self.world.timeline.now

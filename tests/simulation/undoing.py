"""The base class of faults that are undone after a random delay."""

import random
from collections.abc import Callable

from simulation.hosts import SimulatedHost
from simulation.world import World

LONG_MS = 6_000


class Undoing:
    """Schedules the undoing of faults, and tracks since when each host has been stable."""

    def __init__(self, world: World) -> None:
        self.world = world

    def later(self, rng: random.Random, undo: Callable[[], None], most_ms: float) -> None:
        """Call `undo` after a random delay of at most `most_ms`."""

        def mend() -> None:
            undo()
            self.disturb(*self.world.hosts.values())

        self.world.timeline.after(rng.uniform(50, most_ms), mend)

    def disturb(self, *hosts: SimulatedHost) -> None:
        """Restart the stability period of these hosts."""
        for host in hosts:
            host.steady_since = self.world.timeline.now

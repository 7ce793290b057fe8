"""The base class of faults that are undone after a random delay."""

import random
from collections.abc import Callable

from simulation.world import World

FAULT_DURATION_MAX_MS = 6_000


class TemporaryFaults:
    """Schedules the undoing of faults."""

    def __init__(self, world: World) -> None:
        self.world = world

    def undo_later(self, rng: random.Random, undo: Callable[[], None], max_delay_ms: float) -> None:
        """Call `undo` after a random delay of at most `max_delay_ms`."""
        self.world.timeline.after(rng.uniform(50, max_delay_ms), undo)

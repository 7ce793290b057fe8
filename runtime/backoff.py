"""Exponential backoff. It reads no clock and no system randomness, so the simulator can run it."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import random


STEPS_MAX = 64
"""The cap on the exponent, because the number of failures is unbounded."""


def backoff_delay[Delay: (int, float)](initial: Delay, maximum: Delay, step: int, factor: Delay = 2) -> Delay:
    """Return the delay before retry number `step`, starting at 0, in the unit of `initial`."""
    delay: Delay = initial * factor ** min(step, STEPS_MAX)
    return min(delay, maximum)


def jittered(delay: float, rng: random.Random) -> float:
    """Return 50 to 100 % of `delay`, so that peers that failed together do not retry together."""
    return delay * (0.5 + rng.random() / 2)


class ExponentialBackoff[Delay: (int, float)]:
    """The delays of one retry loop. `retries` counts the delays since the last reset."""

    def __init__(self, initial: Delay, maximum: Delay, factor: Delay = 2) -> None:
        self._initial: Delay = initial
        self._maximum: Delay = maximum
        self._factor: Delay = factor
        self.retries = 0

    def next_delay(self) -> Delay:
        """Return the delay before the next retry."""
        self.retries += 1
        return backoff_delay(self._initial, self._maximum, self.retries - 1, self._factor)

    def reset(self) -> None:
        """Restart from the initial delay."""
        self.retries = 0

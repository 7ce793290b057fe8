"""The delays of the shared exponential backoff."""

import random

from pycluster.runtime.backoff import ExponentialBackoff, backoff_delay, jittered


def test_delay_doubles_up_to_the_maximum_and_restarts_after_a_reset() -> None:
    backoff = ExponentialBackoff(10, 50)
    assert [backoff.next_delay() for _ in range(5)] == [10, 20, 40, 50, 50]
    backoff.reset()
    assert (backoff.retries, backoff.next_delay()) == (0, 10)


def test_delay_does_not_overflow_after_many_failures() -> None:
    assert backoff_delay(0.01, 0.5, 10**12, 1.25) == 0.5


def test_jitter_keeps_at_least_half_of_the_delay() -> None:
    rng = random.Random(0)
    delays = [jittered(100, rng) for _ in range(1_000)]
    assert 50 <= min(delays) < 55
    assert 95 < max(delays) <= 100

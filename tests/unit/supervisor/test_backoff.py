"""Restart backoff: no delay after the first crash, then exponentially growing delays."""

from pycluster.supervisor.processes.backoff import DELAY_FIRST_MS, DELAY_MAX_MS, STABLE_AFTER_MS, Backoff


def test_the_first_death_is_followed_by_a_start_at_once() -> None:
    assert Backoff().next_delay_ms(served_ms=10) == 0


def test_delays_double_up_to_the_bound_and_stay_there() -> None:
    backoff = Backoff()
    delays = [backoff.next_delay_ms(served_ms=10) for _ in range(2_000)]
    assert delays[:4] == [0, DELAY_FIRST_MS, 2 * DELAY_FIRST_MS, 4 * DELAY_FIRST_MS]
    assert delays == sorted(delays)
    assert delays[-1] == DELAY_MAX_MS


def test_who_has_served_for_a_while_is_not_kept_waiting() -> None:
    backoff = Backoff()
    for _ in range(5):
        backoff.next_delay_ms(served_ms=10)
    assert backoff.next_delay_ms(served_ms=STABLE_AFTER_MS) == 0
    assert backoff.next_delay_ms(served_ms=10) == DELAY_FIRST_MS

"""Restart backoff: no delay after the first crash, then exponentially growing delays."""

from pycluster.supervisor.processes.backoff import DELAY_MAX_MS, INITIAL_DELAY_MS, STABLE_AFTER_MS, Backoff


def test_first_crash_restarts_immediately() -> None:
    assert Backoff().next_delay_ms(served_ms=10) == 0


def test_delay_doubles_up_to_maximum() -> None:
    backoff = Backoff()
    delays = [backoff.next_delay_ms(served_ms=10) for _ in range(2_000)]
    assert delays[:4] == [0, INITIAL_DELAY_MS, 2 * INITIAL_DELAY_MS, 4 * INITIAL_DELAY_MS]
    assert delays == sorted(delays)
    assert delays[-1] == DELAY_MAX_MS


def test_backoff_resets_after_stable_uptime() -> None:
    backoff = Backoff()
    for _ in range(5):
        backoff.next_delay_ms(served_ms=10)
    assert backoff.next_delay_ms(served_ms=STABLE_AFTER_MS) == 0
    assert backoff.next_delay_ms(served_ms=10) == INITIAL_DELAY_MS

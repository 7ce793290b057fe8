"""Polling with a timeout, for conditions that depend on other processes."""

import time
from collections.abc import Callable, Iterator

WAIT_TIMEOUT_S = 60.0
PAUSE_S_MAX = 0.2


def wait_until(condition: Callable[[], bool], what: str) -> None:
    """Poll until `condition` is true, and fail on timeout. An `OSError` counts as false.

    The polling interval grows over time, to leave the CPU to the processes being waited for.
    """
    begin_s = time.monotonic()
    while not _holds(condition):
        waited_s = time.monotonic() - begin_s
        assert waited_s < WAIT_TIMEOUT_S, f"timed out after {WAIT_TIMEOUT_S} s waiting for: {what}"
        time.sleep(min(0.01 + waited_s / 20, PAUSE_S_MAX))


def in_time(what: str) -> Iterator[None]:
    """Yield until the timeout expires, then fail. The caller must break out of the loop before then."""
    end_s = time.monotonic() + WAIT_TIMEOUT_S
    while time.monotonic() < end_s:
        yield
    raise AssertionError(f"timed out after {WAIT_TIMEOUT_S} s waiting for: {what}")


def _holds(condition: Callable[[], bool]) -> bool:
    try:
        return condition()
    except OSError:
        return False

"""Polling with a timeout, for conditions that depend on other processes."""

import time
from collections.abc import Callable, Iterator

WAIT_TIMEOUT_S = 60.0
POLL_INTERVAL_S_MAX = 0.2


def wait_until(condition: Callable[[], bool], description: str) -> None:
    """Poll until `condition` is true, and fail on timeout. An `OSError` counts as false.

    The polling interval grows over time, to leave the CPU to the processes being waited for.
    """
    start_s = time.monotonic()
    while not _holds(condition):
        waited_s = time.monotonic() - start_s
        assert waited_s < WAIT_TIMEOUT_S, f"timed out after {WAIT_TIMEOUT_S} s waiting for: {description}"
        time.sleep(min(0.01 + waited_s / 20, POLL_INTERVAL_S_MAX))


def attempts_until_timeout(description: str) -> Iterator[None]:
    """Yield until the timeout expires, then fail. The caller must break out of the loop before then."""
    deadline_s = time.monotonic() + WAIT_TIMEOUT_S
    while time.monotonic() < deadline_s:
        yield
    raise AssertionError(f"timed out after {WAIT_TIMEOUT_S} s waiting for: {description}")


def _holds(condition: Callable[[], bool]) -> bool:
    try:
        return condition()
    except OSError:
        return False

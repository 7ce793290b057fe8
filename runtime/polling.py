"""Blocking loops that poll or retry until a timeout."""

import math
import time
from collections.abc import Callable, Iterator

from pycluster.runtime import clock


def poll(timeout_s: float, interval_s: float = 0.05) -> Iterator[None]:
    """Yield immediately, and then after every interval until `timeout_s` has elapsed."""
    deadline_ms = clock.monotonic_ms() + 1_000 * timeout_s
    yield
    while clock.monotonic_ms() < deadline_ms:
        time.sleep(interval_s)
        yield


def retry_on[T](
    errors: tuple[type[Exception], ...], attempt: Callable[[], T], timeout_s: float, interval_s: float = 0.0
) -> T:
    """Call `attempt` until it raises none of `errors`. After `timeout_s`, re-raise its last error."""
    for _ in poll(timeout_s, interval_s):
        try:
            return attempt()
        except errors as exc:
            last_error = exc
    raise last_error


def next_tick_s(now_s: float, interval_s: float) -> float:
    """Return the next multiple of `interval_s`. Periodic tasks that sleep until then share one wakeup."""
    # The margin prevents rounding from returning the tick that has just passed.
    return (math.floor(now_s / interval_s + 0.001) + 1) * interval_s

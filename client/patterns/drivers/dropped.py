"""Counts and logs the deletions and invalidations that failed without an error and are not queued."""

import _thread
import logging
from typing import Final

from pycluster.client.forks import after_fork, check_fork
from pycluster.runtime import clock

log = logging.getLogger(__name__)

LOG_INTERVAL_MS: Final = 10_000


class _Drops:
    """The count of one process, and the earliest time of its next log message."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.count, self.next_log_ms, self.lock = 0, 0, _thread.RLock()


_DROPS: Final = _Drops()
after_fork(_DROPS.reset)


def dropped_invalidations() -> int:
    """Return how many deletions and invalidations this process has dropped without raising an error.

    Each may have left a stale value in the cache until its TTL expires. Queued deletions do not count.
    """
    check_fork()
    return _DROPS.count


def record_dropped(count: int, cause: Exception | str) -> None:
    """Count dropped deletions or invalidations, and log at most once per `LOG_INTERVAL_MS`."""
    check_fork()
    now_ms = clock.monotonic_ms()
    with _DROPS.lock:
        _DROPS.count += count
        if not count or now_ms < _DROPS.next_log_ms:
            return
        _DROPS.next_log_ms = now_ms + LOG_INTERVAL_MS
    log.warning(
        "dropped a deletion or invalidation (%d in this process so far), so stale values may be served: %s",
        _DROPS.count,
        cause,
    )

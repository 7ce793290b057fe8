"""Rate-limited logging for warnings that remote peers can trigger at will."""

import logging

from pycluster.runtime import clock


class LimitedLog:
    """Logs at most one warning per ``interval_ms``, with the number of warnings suppressed since the last
    logged warning.
    """

    def __init__(self, log: logging.Logger, *, interval_ms: int = 5_000) -> None:
        self._log = log
        self._interval_ms = interval_ms
        self._next_ms = 0
        self._suppressed = 0

    def warning(self, text: str, *arguments: object) -> None:
        """Log a warning like ``Logger.warning``, unless the rate limit suppresses it."""
        now_ms = clock.monotonic_ms()
        if now_ms < self._next_ms:
            self._suppressed += 1
            return
        suffix = f" ({self._suppressed} similar warnings suppressed)" if self._suppressed else ""
        self._next_ms, self._suppressed = now_ms + self._interval_ms, 0
        self._log.warning(text + "%s", *arguments, suffix)

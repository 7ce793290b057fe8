"""Exponential backoff for restarting crashed processes."""

import attrs

from pycluster.runtime.backoff import backoff_delay

# The first crash after a stable period is restarted immediately. Repeated crashes double the delay.
INITIAL_DELAY_MS = 100
DELAY_MAX_MS = 10_000
STABLE_AFTER_MS = 3_000


@attrs.define
class Backoff:
    """The restart backoff of one process. `failures` counts the crashes since it was last stable."""

    failures: int = 0

    def next_delay_ms(self, *, served_ms: int) -> int:
        """Return the delay before restarting a process that served for `served_ms`, capped at
        `DELAY_MAX_MS`.
        """
        if served_ms >= STABLE_AFTER_MS:
            self.failures = 0
        self.failures += 1
        return backoff_delay(INITIAL_DELAY_MS, DELAY_MAX_MS, self.failures - 2) if self.failures > 1 else 0

    def reset(self) -> None:
        """Reset the backoff, after a requested restart or when the process is known to be healthy."""
        self.failures = 0

"""Decides when a caller stops waiting for another caller's load, because it may be blocking that load.

A waiter can hold the pooled connection that the loader needs, or a lock that the loader is queued behind.
Such a deadlock looks like a slow load. The number of loaders may therefore double at each interval: N waiters
all load within log2(N) intervals, and a load that is merely slow runs only a few times.
"""

from collections.abc import Callable
from typing import Final

from pycluster.client.patterns.cache.policy import Policy

INTERVAL_MIN_MS: Final = 1_000
INTERVAL_MAX_MS: Final = 5_000
"""Well below the 30 s after which common connection pools raise an error."""


class Patience:
    """The wait of one call, which starts now.

    Args:
        policy: The interval is a tenth of its ``load_timeout``, within the limits.
        monotonic_ms: The monotonic clock.
        may_hold_connection: Returns whether the caller may hold a database connection.
    """

    def __init__(
        self, policy: Policy, monotonic_ms: Callable[[], int], may_hold_connection: Callable[[], bool]
    ) -> None:
        self._interval_ms = min(max(policy.load_timeout_ms // 10, INTERVAL_MIN_MS), INTERVAL_MAX_MS)
        self._monotonic_ms, self._may_hold_connection = monotonic_ms, may_hold_connection
        self._started_ms, self._may_hold = monotonic_ms(), True

    def limit_ms(self, wait_ms: int) -> int:
        """Shorten a wait to the end of the current interval, if the caller may have to load then."""
        if not self._may_block():
            return wait_ms
        return min(wait_ms, self._interval_ms - (self._monotonic_ms() - self._started_ms) % self._interval_ms)

    def should_load(self, loader_count: int) -> bool:
        """Return whether the caller should start its own load while ``loader_count`` loads are running."""
        intervals = (self._monotonic_ms() - self._started_ms) // self._interval_ms
        return intervals >= max(1, loader_count.bit_length()) and self._may_block()

    def _may_block(self) -> bool:
        # A waiting caller cannot acquire a connection, so a negative result stays valid.
        self._may_hold = self._may_hold and self._may_hold_connection()
        return self._may_hold

"""Decides when a node that has received SIGTERM counts as hung. No I/O."""

import attrs

from pycluster.supervisor.processes.process import STOP_TIMEOUT_MS

RESPONSIVE_TIMEOUT_MS = 45_000
"""The deadline for a node that still replies. It exceeds the sum of the node's own timeouts for a switchover,
all of which expire before its save if the disk of a bus has stalled.
"""
CHECK_INTERVAL_MAX_MS = STOP_TIMEOUT_MS // 3
"""The most that one check counts. A probe may span a disk stall, and sees only the state after it."""


@attrs.define
class StopDeadline:
    """Counts the time in which one stopping node has had a CPU, but has made no progress."""

    _last_check_ms: int
    _idle_ms: int = attrs.field(default=0, init=False)
    _silent_ms: int = attrs.field(default=0, init=False)

    def is_expired(self, *, is_busy: bool, is_responsive: bool, starved_ms: int, now_ms: int) -> bool:
        """Record a check, and return whether the node is hung.

        Args:
            is_busy: Whether the node is saving, or is waiting for its disk or its replicas.
            is_responsive: Whether the node has replied to this check.
            starved_ms: How long the node has waited for a CPU since the previous check.
            now_ms: The monotonic time.
        """
        elapsed_ms = min(max(now_ms - self._last_check_ms - starved_ms, 0), CHECK_INTERVAL_MAX_MS)
        self._last_check_ms = now_ms
        self._idle_ms = 0 if is_busy else self._idle_ms + elapsed_ms
        self._silent_ms = 0 if is_busy or is_responsive else self._silent_ms + elapsed_ms
        return self._silent_ms >= STOP_TIMEOUT_MS or self._idle_ms >= RESPONSIVE_TIMEOUT_MS

"""The silence of a node on all connections of a pool, by which a queued caller detects an outage."""

from typing import Final

REPORTED_WAIT_MS_MAX: Final = 500
"""Caps what one stalled wait adds, because the queued callers may have a shorter limit than the holder."""


class PoolSilence:
    """Adds up the waits of a pool's connections that found no data. Concurrent waits count once.

    The result never exceeds the longest wait of a single request. Under overload, callers abandon their
    requests before a healthy node can answer, and those waits must not add up to an outage.

    It takes no lock. A race between threads can only lose or repeat one short wait.

    Attributes:
        total_ms: All silence so far. A caller reads it when it joins the queue, for :meth:`since`.
    """

    __slots__ = ("_counted_until_ms", "_longest_ms", "_total_at_progress_ms", "total_ms")

    def __init__(self) -> None:
        self.total_ms = self._total_at_progress_ms = self._counted_until_ms = self._longest_ms = 0

    def report(self, start_ms: int, added_ms: int, unanswered_ms: int) -> None:
        """Like :meth:`count`, with the result of ``Silence.count_wait``."""
        self.count(start_ms, start_ms + min(added_ms, REPORTED_WAIT_MS_MAX), unanswered_ms)

    def count(self, start_ms: int, end_ms: int, unanswered_ms: int) -> None:
        """Count a wait that has found no data.

        Args:
            start_ms: The start of the wait.
            end_ms: The end of the part that counts as silence.
            unanswered_ms: The silence that this request has measured, including this wait.
        """
        self._longest_ms = max(self._longest_ms, unanswered_ms)
        added_ms = end_ms - max(start_ms, self._counted_until_ms)
        if added_ms > 0:
            self._counted_until_ms = end_ms
            self.total_ms += added_ms

    def record_progress(self, now_ms: int) -> None:
        """End the current silence."""
        self._total_at_progress_ms, self._counted_until_ms, self._longest_ms = self.total_ms, now_ms, 0

    def since(self, earlier_total_ms: int) -> int:
        """Return the part of the current silence that followed an earlier reading of :attr:`total_ms`."""
        return min(self.total_ms - max(earlier_total_ms, self._total_at_progress_ms), self._longest_ms)

"""Hot key detection: finds keys that are read too often for a single server."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import attrs

from pycluster.client.patterns.steps.keys import key_text

HOT_READS_PER_S_DEFAULT: Final = 1_000
WINDOW_MS: Final = 1_000
COUNTED_KEYS_MAX: Final = 10_000
"""Maximum number of keys counted per window. A hot key will be among the first keys seen."""

HOT_KEYS_COMMAND: Final = ("HOTKEYS", "TOP", "READS", "COUNT", "100")
"""Queries a server for its most frequently read keys, across all clients."""
REPORT_TTL_MS: Final = 60_000
"""How long a key stays hot after a server has reported it. Once clients cache the key, the server sees fewer
reads of it.
"""
REPORTS_MAX: Final = 1_000
CANDIDATE_THRESHOLD_DIVISOR: Final = 100
"""If a process reads a key at 1/100 of the hot threshold, it queries the server for the key's total read
rate.
"""


@attrs.frozen
class HotKeyReport:
    """A server's report of a hot key: when the report expires, and the key's writes per second."""

    until_ms: int
    writes_per_s: int


class HotKeys:
    """Counts reads in one-second windows, and tracks the hot keys that servers report.

    Args:
        reads: A key with more reads per second than this is hot. 0 makes every key hot.
    """

    def __init__(self, reads: int = HOT_READS_PER_S_DEFAULT) -> None:
        self.reads: Final = reads
        self._counts: dict[str, int] = {}
        self._previous_counts: Mapping[str, int] = {}
        self._previous_hot: frozenset[str] = frozenset()
        self._reports: dict[str, HotKeyReport] = {}
        self._end_ms = 0

    def record_read(self, key: str, now_ms: int) -> bool:
        """Count a read. Return whether the key is hot in the current or previous window, or reported as
        hot.
        """
        if not self.reads:
            return True
        if now_ms >= self._end_ms:
            recent = now_ms < self._end_ms + WINDOW_MS
            self._previous_hot = self.hot_keys() if recent else frozenset()
            self._previous_counts = self._counts if recent else {}
            self._counts, self._end_ms = {}, now_ms + WINDOW_MS
        counts = self._counts
        count = counts.get(key, 0) + 1
        if count > 1 or len(counts) < COUNTED_KEYS_MAX:
            counts[key] = count
        return (
            count > self.reads
            or key in self._previous_hot
            or (bool(self._reports) and self.is_reported(key, now_ms))
        )

    def hot_keys(self) -> frozenset[str]:
        """Return the hot keys of the current window."""
        return frozenset(key for key, count in list(self._counts.items()) if count > self.reads)

    def is_reported(self, key: str, now_ms: int) -> bool:
        """Return whether a server reported the key as hot and this process reads it often enough to
        cache it.
        """
        report = self._reports.get(key)
        if report is None or now_ms >= report.until_ms:
            return False
        # Each write invalidates the local copy, and replacing it costs two reads.
        return self._read_count(key) > 2 * report.writes_per_s

    def _read_count(self, key: str) -> int:
        return max(self._counts.get(key, 0), self._previous_counts.get(key, 0))

    def is_candidate(self, key: str) -> bool:
        """Return whether local reads of the key are frequent enough to justify querying its global rate."""
        return self._read_count(key) * CANDIDATE_THRESHOLD_DIVISOR > self.reads

    def record_reports(self, reply: Iterable[Any], now_ms: int) -> None:
        """Record a server's reply to :data:`HOT_KEYS_COMMAND`."""
        for item in reply:
            fields = {key_text(name): value for name, value in _pairs(item)}
            if fields["reads-per-second"] > self.reads:
                key = key_text(fields["key"])
                self._reports.pop(key, None)
                self._reports[key] = HotKeyReport(now_ms + REPORT_TTL_MS, fields["writes-per-second"])
        # The dict is ordered from least to most recently reported.
        excess = len(self._reports) - REPORTS_MAX
        for number, (key, report) in enumerate(list(self._reports.items())):
            if number < excess or report.until_ms <= now_ms:
                self._reports.pop(key, None)

    def reported_count(self, now_ms: int) -> int:
        """Return the number of keys that are hot because a server reported them."""
        return sum(report.until_ms > now_ms for report in list(self._reports.values()))


def _pairs(item: Any) -> Iterable[tuple[Any, Any]]:
    """Return the items of a map reply, which is a flat list in RESP2."""
    if isinstance(item, Mapping):
        return item.items()
    fields: Sequence[Any] = item
    return zip(fields[::2], fields[1::2], strict=True)

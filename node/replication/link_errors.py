"""Tracks replication link failures: logs each distinct error once and reports the current one in INFO."""

import logging
from collections.abc import Callable

import attrs

log = logging.getLogger(__name__)

DISTINCT_ERRORS_MAX = 20
"""Maximum number of distinct errors logged per outage, in case their text differs each time."""


@attrs.define
class LinkErrorTracker:
    """Tracks an outage, which starts when the link is lost or cannot connect and ends when a link makes
    progress.

    Args:
        show: Sets the error that INFO reports. An empty string clears it.
    """

    _show: Callable[[str], None]
    _logged: set[str] = attrs.field(factory=set, init=False)
    _reconnects_count: int = attrs.field(default=0, init=False)
    has_failed_full_sync: bool = attrs.field(default=False, init=False)
    """Whether a full sync has failed during this outage, so that starting another full sync does not count as
    progress.
    """

    @property
    def is_failing(self) -> bool:
        """Whether an outage is ongoing: no link has made progress since the last failure."""
        return bool(self._logged)

    def record_error(self, problem: str, level: int = logging.WARNING) -> None:
        """Record that the link was lost or could not be established."""
        self._show(problem)
        self._log_once(problem, problem, level)

    def record_connected(self, text: str, kind: str) -> None:
        """Record a new connection, which may fail again. During an outage, each ``kind`` is logged only
        once.
        """
        if not self.is_failing:
            log.info("%s", text)
            return
        self._log_once(text, kind, logging.INFO)
        self._reconnects_count += 1
        if self._reconnects_count == 1:
            # Clear the error on the first reconnect, because most links then stay up.
            self._show("")

    def reset(self) -> None:
        """End the outage, because the link has made progress or the primary has changed."""
        if self.is_failing:
            self._logged.clear()
            self.has_failed_full_sync, self._reconnects_count = False, 0
            self._show("")

    def _log_once(self, text: str, kind: str, level: int) -> None:
        is_new = kind not in self._logged and len(self._logged) < DISTINCT_ERRORS_MAX
        log.log(level if is_new else logging.DEBUG, "%s", text)
        if is_new:
            self._logged.add(kind)

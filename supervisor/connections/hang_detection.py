"""Decides whether a supervised process is hung, without blaming it for a loaded machine."""

from pycluster.runtime.lifecycle.processes import ProcessIdentity

CHECK_INTERVAL_MS = 500
"""Interval between health checks of a process, and the timeout of each check."""
STARTING_MS_MAX = 30_000
"""How long a process may take to send its first reply."""


class HangDetector:
    """Tracks how long one process has been suspended or unresponsive. No I/O.

    Time during which the process is starved of CPU does not count towards `unresponsive_ms_max`.
    """

    def __init__(self, *, suspended_ms_max: int, unresponsive_ms_max: int, now_ms: int) -> None:
        self._suspended_ms_max = suspended_ms_max
        self._unresponsive_ms_max = unresponsive_ms_max
        self._last_check_ms = now_ms
        self._stopped_ms = 0
        self._remaining_ms = max(STARTING_MS_MAX, unresponsive_ms_max)

    def check(self, *, is_responsive: bool, is_stopped: bool, now_ms: int, starved_ms: int = 0) -> str:
        """Record a health check. Return the reason why the process counts as hung, or an empty string.

        `starved_ms` is how long the monitored process or the supervisor has lacked CPU since the last check.
        """
        # A late check means that the supervisor was suspended, so the gap does not count as a hang.
        elapsed_ms = min(now_ms - self._last_check_ms, 2 * CHECK_INTERVAL_MS)
        self._last_check_ms = now_ms
        if is_responsive:
            self._remaining_ms = self._unresponsive_ms_max
        else:
            self._remaining_ms -= max(elapsed_ms - starved_ms, 0)
        self._stopped_ms = self._stopped_ms + elapsed_ms if is_stopped else 0
        if self._stopped_ms >= self._suspended_ms_max:
            return "is suspended"
        return "is not responding" if self._remaining_ms <= 0 else ""


class StarvationMeter:
    """Measures how long a process could not run because of CPU contention or slow disk I/O."""

    def __init__(self, identity: ProcessIdentity, *, now_ms: int) -> None:
        self._identity = identity
        self._last_check_ms = now_ms
        self._times_ms = identity.sched_times_ms()

    def measure(self, *, now_ms: int) -> int:
        """Return the milliseconds of starvation since the last call."""
        elapsed_ms, self._last_check_ms = now_ms - self._last_check_ms, now_ms
        before, self._times_ms = self._times_ms, self._identity.sched_times_ms()
        # The kernel adds run-queue wait time only once the process is scheduled.
        got_no_cpu = self._times_ms == before != (0, 0) and self._identity.is_runnable()
        if got_no_cpu or self._identity.is_in_disk_wait():
            return elapsed_ms
        return self._times_ms[1] - before[1]

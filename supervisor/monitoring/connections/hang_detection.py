"""The watchdog that kills a hung supervised process, without blaming it for a loaded machine."""

import logging
import signal
from collections.abc import Awaitable, Callable
from functools import partial

import attrs
import trio

from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.polling import next_tick_s

log = logging.getLogger(__name__)

CHECK_INTERVAL_MS = 500
"""Interval between health checks of a process, and the timeout of each check."""
ELAPSED_MS_MAX = 2 * CHECK_INTERVAL_MS
"""The most time that one check counts towards a hang."""
STARTING_MS_MAX = 30_000
"""How long a process may take to send its first reply."""
IDLE_PROBE_INTERVAL_MS = 10_000
"""Interval between the probes of a process that is idle at every health check."""


async def watch_process(
    name: str,
    identity: ProcessIdentity,
    probe: Callable[[], Awaitable[bool]],
    *,
    suspended_ms_max: int,
    unresponsive_ms_max: int,
    resumes: bool,
    must_probe: Callable[[], bool] = lambda: False,
) -> None:
    """Monitor a process. If it hangs, kill it and return. With `resumes`, try SIGCONT first if it is stopped.

    `probe` returns whether the process is responsive, and `must_probe` whether to probe even an idle process.
    """
    checker = HealthChecker(identity, probe)
    new_detector = partial(
        HangDetector, suspended_ms_max=suspended_ms_max, unresponsive_ms_max=unresponsive_ms_max
    )
    detector, is_resuming = new_detector(now_ms=clock.monotonic_ms()), False
    while True:
        next_check_s = next_tick_s(trio.current_time(), CHECK_INTERVAL_MS / 1_000)
        health = await checker.check(must_probe=must_probe())
        is_suspended = identity.is_suspended()
        is_resuming = is_resuming and is_suspended
        problem = detector.check(
            is_responsive=health.is_responsive,
            is_stopped=health.is_stopped and is_suspended,
            now_ms=clock.monotonic_ms(),
            starved_ms=health.starved_ms,
        )
        if problem and resumes and is_suspended and not is_resuming:
            log.warning("the %s is suspended; resuming pid %d", name, identity.pid)
            identity.send_signal(signal.SIGCONT)
            # A debugger can keep the process stopped.
            detector, is_resuming = new_detector(now_ms=clock.monotonic_ms()), identity.is_suspended()
        elif problem:
            log.warning("the %s %s; killing pid %d", name, problem, identity.pid)
            identity.send_signal(signal.SIGKILL)
            return
        await trio.sleep_until(next_check_s)


@attrs.frozen(kw_only=True)
class ProcessHealth:
    """The result of one health check.

    Attributes:
        is_responsive: Whether the process has replied.
        is_stopped: Whether the process has been suspended ever since the previous check.
        starved_ms: How long the process has waited for a CPU or a disk since the previous check.
    """

    is_responsive: bool
    is_stopped: bool = False
    starved_ms: int = 0


class HealthChecker:
    """Checks a process's health. `probe` sends it a request, and returns whether it is responsive.

    A process that has replied and now waits for events is healthy, so most checks do not wake it.
    """

    def __init__(self, identity: ProcessIdentity, probe: Callable[[], Awaitable[bool]]) -> None:
        self._identity = identity
        self._probe = probe
        self._next_probe_ms = 0
        self._meters: list[StarvationMeter] = []

    async def check(self, *, must_probe: bool = False) -> ProcessHealth:
        """Run one health check."""
        now_ms = clock.monotonic_ms()
        if not must_probe and now_ms < self._next_probe_ms and self._identity.is_idle():
            self._meters = []
            return ProcessHealth(is_responsive=True)
        # Monitor this process too: if it is starved, it reads a timely reply too late.
        self._meters = self._meters or [
            StarvationMeter(each, now_ms=now_ms) for each in (self._identity, ProcessIdentity.current())
        ]
        was_suspended = self._identity.is_suspended()
        is_responsive = await self._probe()
        now_ms = clock.monotonic_ms()
        self._next_probe_ms = now_ms + IDLE_PROBE_INTERVAL_MS if is_responsive else 0
        starved_ms = sum(each.measure(now_ms=now_ms) for each in self._meters)
        # A throttled process reports its stalled threads between two pauses, when it is not suspended.
        was_throttled = was_suspended and self._meters[0].has_run
        if not is_responsive and (was_throttled or self._identity.has_thread_in_disk_wait()):
            starved_ms = ELAPSED_MS_MAX
        return ProcessHealth(
            is_responsive=is_responsive,
            is_stopped=self._identity.is_suspended() and not self._meters[0].has_run,
            starved_ms=starved_ms,
        )


class HangDetector:
    """Tracks how long one process has been suspended or unresponsive. No I/O.

    Time during which the process waits for a CPU or a disk does not count towards `unresponsive_ms_max`.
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
        elapsed_ms = min(now_ms - self._last_check_ms, ELAPSED_MS_MAX)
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
    """Measures how long a process could not run because of CPU contention, throttling or slow disk I/O."""

    def __init__(self, identity: ProcessIdentity, *, now_ms: int) -> None:
        self._identity = identity
        self._last_check_ms = now_ms
        self._times_ms = identity.sched_times_ms()
        self._switches = identity.context_switches()
        self.has_run = False
        """Whether the process has run between the last two measurements."""

    def measure(self, *, now_ms: int) -> int:
        """Return the milliseconds of starvation since the last call."""
        elapsed_ms, self._last_check_ms = now_ms - self._last_check_ms, now_ms
        before, self._times_ms = self._times_ms, self._identity.sched_times_ms()
        # The kernel adds run-queue wait time only once the process is scheduled.
        got_no_cpu = self._times_ms == before != (0, 0) and self._identity.is_runnable()
        # A mostly idle thread can run many times before its CPU time grows by a millisecond.
        switches, self._switches = self._switches, self._identity.context_switches()
        self.has_run = self._times_ms[0] != before[0] or self._switches != switches
        # Tools such as cpulimit throttle a process with SIGSTOP and SIGCONT.
        is_throttled = self.has_run and self._identity.is_suspended()
        if got_no_cpu or is_throttled or self._identity.is_in_disk_wait():
            return elapsed_ms
        return self._times_ms[1] - before[1]

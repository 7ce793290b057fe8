"""The watchdog of the proxy, the relay, the metrics process and the follower."""

import logging
import signal
from collections.abc import Awaitable, Callable

import trio

from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.polling import next_tick_s
from pycluster.supervisor.monitoring.connections.hang_detection import (
    CHECK_INTERVAL_MS,
    HangDetector,
    HealthChecker,
)

log = logging.getLogger(__name__)

UNRESPONSIVE_MS_MIN = 10_000
"""A running process is not killed sooner than this, because a kill disconnects its clients."""


async def watch_helper(
    name: str, identity: ProcessIdentity, probe: Callable[[], Awaitable[bool]], *, timeout_ms: int
) -> None:
    """Monitor a process. If it hangs, kill it and return.

    A process that is suspended for `timeout_ms` is resumed first, because it may hold the replies to commands
    that have run. `probe` returns whether the process is responsive.
    """
    checker = HealthChecker(identity, probe)

    def new_detector() -> HangDetector:
        return HangDetector(
            suspended_ms_max=timeout_ms,
            unresponsive_ms_max=max(timeout_ms, UNRESPONSIVE_MS_MIN),
            now_ms=clock.monotonic_ms(),
        )

    detector, is_resuming = new_detector(), False
    while True:
        next_check_s = next_tick_s(trio.current_time(), CHECK_INTERVAL_MS / 1_000)
        health = await checker.check()
        is_resuming &= health.is_stopped
        problem = detector.check(
            is_responsive=health.is_responsive,
            is_stopped=health.is_stopped,
            now_ms=clock.monotonic_ms(),
            starved_ms=health.starved_ms,
        )
        if problem and health.is_stopped and not is_resuming:
            log.warning("the %s is suspended; resuming pid %d", name, identity.pid)
            identity.send_signal(signal.SIGCONT)
            # A debugger can keep the process stopped.
            detector, is_resuming = new_detector(), identity.is_suspended()
        elif problem:
            log.warning("the %s %s; killing pid %d", name, problem, identity.pid)
            identity.send_signal(signal.SIGKILL)
            return
        await trio.sleep_until(next_check_s)

"""The watchdog that kills a hung bus. The bus itself monitors the nodes."""

import logging
import os
import signal
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import trio

from pycluster.cluster.messages.local import BusStatus, BusStatusRequest, MessageError, decode, encode
from pycluster.cluster.messages.settings import SettingsRequest
from pycluster.runtime import clock
from pycluster.runtime.frames import FrameError, FrameStream
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.directory.layout import BUS_PID_NAME, ClusterDirectory
from pycluster.supervisor.directory.records import is_locked

log = logging.getLogger(__name__)

A = TypeVar("A")

CHECK_INTERVAL_MS = 500
"""Interval between health checks of the bus, and the timeout of each check."""
SUSPENDED_MS_MAX = 1_000
UNRESPONSIVE_MS_MAX = 5_000
STARTING_MS_MAX = 30_000
"""Time limits for the bus to be suspended, to be unresponsive, or to send its first reply. Time during which
the bus is starved of CPU is excluded.
"""
RECONNECT_DELAY_S = 0.02
RETRY_DELAY_S = 0.1
ATTEMPTS_MAX = 5


class BusUnresponsiveError(Exception):
    """The bus did not reply."""


class BusHangDetector:
    """Tracks how long one bus process has been unresponsive. No I/O."""

    def __init__(self, *, now_ms: int) -> None:
        self._last_check_ms = now_ms
        self._stopped_ms = 0
        self._unresponsive_ms = 0
        self._unresponsive_ms_max = STARTING_MS_MAX

    def check(self, *, is_responsive: bool, is_stopped: bool, now_ms: int, starved_ms: int = 0) -> str:
        """Record a health check. Return the reason to kill the process, or an empty string.

        `starved_ms` is how long the bus or this process has been starved of CPU since the last check.
        """
        # A late check means that this process was suspended, so the gap is not counted against the bus.
        elapsed_ms = min(now_ms - self._last_check_ms, 2 * CHECK_INTERVAL_MS)
        self._last_check_ms = now_ms
        if is_responsive:
            self._unresponsive_ms, self._unresponsive_ms_max = 0, UNRESPONSIVE_MS_MAX
        else:
            self._unresponsive_ms += max(elapsed_ms - starved_ms, 0)
        self._stopped_ms = self._stopped_ms + elapsed_ms if is_stopped else 0
        if self._stopped_ms >= SUSPENDED_MS_MAX:
            return "is suspended"
        return "is not responding" if self._unresponsive_ms >= self._unresponsive_ms_max else ""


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


async def watch_bus(identity: ProcessIdentity, socket: Path) -> None:
    """Monitor this bus process. If it hangs, kill it and return."""
    detector = BusHangDetector(now_ms=clock.monotonic_ms())
    # Monitor this process too: if it is starved, it reads a timely reply too late.
    watched = (identity, ProcessIdentity.from_pid(os.getpid()))
    meters = [StarvationMeter(each, now_ms=clock.monotonic_ms()) for each in watched if each is not None]
    has_answered = False
    while True:
        next_check = trio.current_time() + CHECK_INTERVAL_MS / 1_000
        try:
            await query_bus_status(socket)
        except BusUnresponsiveError:
            # Moving or deleting the directory removes the socket, but the nodes stay connected to the bus. If
            # only the socket was deleted, the next bus recreates it.
            directory_moved = not await trio.Path(socket.with_name(BUS_PID_NAME)).exists()
            is_responsive = has_answered and directory_moved
        else:
            is_responsive = has_answered = True
        now_ms = clock.monotonic_ms()
        problem = detector.check(
            is_responsive=is_responsive,
            is_stopped=identity.is_suspended(),
            now_ms=now_ms,
            starved_ms=sum(each.measure(now_ms=now_ms) for each in meters),
        )
        if problem:
            log.warning("the bus %s; killing pid %d", problem, identity.pid)
            identity.send_signal(signal.SIGKILL)
            return
        await trio.sleep_until(next_check)


async def query_bus_status(
    socket: Path, *, with_nodes: bool = False, timeout_s: float = CHECK_INTERVAL_MS / 1_000
) -> BusStatus:
    """Query the bus for the overall cluster status. Raises `BusUnresponsiveError` on timeout."""
    return await query_bus(socket, BusStatusRequest(with_nodes=with_nodes), BusStatus, timeout_s=timeout_s)


def try_query_bus(socket: Path, request: object, kind: type[A], *, timeout_s: float) -> A | None:
    """Blocking version of `query_bus` that returns None if the bus does not respond."""
    try:
        return trio.run(partial(query_bus, socket, request, kind, timeout_s=timeout_s))
    except BusUnresponsiveError:
        return None


async def query_bus(socket: Path, request: object, kind: type[A], *, timeout_s: float) -> A:
    """Send a request to the bus. Raises `BusUnresponsiveError` on timeout or if the reply is not of type
    `kind`.

    If the bus is down and a supervisor is running, this waits for the restarted bus. Settings queries are
    read-only, so they are retried if the bus exits before replying.
    """
    attempts_left = ATTEMPTS_MAX if isinstance(request, SettingsRequest) else 1
    try:
        with trio.fail_after(timeout_s):
            frame = await _query_once(socket, request)
            while frame is None and (attempts_left := attempts_left - 1):
                await trio.sleep(RETRY_DELAY_S)
                frame = await _query_once(socket, request)
        reply = None if frame is None else decode(frame)
    except trio.TooSlowError as exc:
        raise BusUnresponsiveError(f"no reply within {timeout_s:g} s") from exc
    except (OSError, trio.BrokenResourceError, FrameError, MessageError) as exc:
        raise BusUnresponsiveError(str(exc)) from exc
    if not isinstance(reply, kind):
        raise BusUnresponsiveError("the bus closed the connection")
    return reply


async def _query_once(socket: Path, request: object) -> dict[str, Any] | None:
    """Return the reply frame, or None if the bus disconnects because it is exiting or does not support the
    request.
    """
    async with FrameStream(await _connect(socket)) as frames:
        try:
            await frames.send(encode(request))
            return await frames.receive()
        except trio.BrokenResourceError:
            return None


async def _connect(socket: Path) -> trio.SocketStream:
    """Connect to the bus, retrying while a supervisor restarts it. Raises `OSError`."""
    while True:
        try:
            return await trio.open_unix_socket(socket)
        except (FileNotFoundError, ConnectionRefusedError):
            if not is_locked(ClusterDirectory(socket.parent).supervisor_lock_path):
                raise
        await trio.sleep(RECONNECT_DELAY_S)

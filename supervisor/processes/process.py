"""Stops processes and waits for them to exit."""

import contextlib
import os
import select
import signal
import time
from collections.abc import Callable, Iterable, Sequence

from pycluster.runtime import clock, processes
from pycluster.runtime.processes import POLL_INTERVAL_S, ProcessIdentity

# Grace period between SIGTERM and SIGKILL. A node waits up to `shutdown-timeout` (10 s) for its replicas, and
# then needs some time to exit.
STOP_TIMEOUT_MS = 15_000
# The longer timeout for a node that saves its data on shutdown, or loads a large dataset at startup.
SAVING_TIMEOUT_MS = 600_000
# After SIGKILL, only kernel cleanup remains.
KILL_TIMEOUT_MS = 5_000
# How often the progress callback is called with the remaining processes.
PROGRESS_INTERVAL_MS = 1_000


ProgressCallback = Callable[[Sequence[ProcessIdentity]], None]


def stop_all(
    identities: Iterable[ProcessIdentity],
    *,
    timeout_ms: int = STOP_TIMEOUT_MS,
    on_progress: ProgressCallback | None = None,
) -> list[ProcessIdentity]:
    """Send SIGTERM to the processes and wait for them. Send SIGKILL to the processes that are still running
    after `timeout_ms`. Blocks.

    Args:
        identities: The processes.
        timeout_ms: The grace period.
        on_progress: Called every second with the remaining processes.

    Returns:
        The processes that had to be killed.
    """
    signalled = [identity for identity in identities if identity.send_signal(signal.SIGTERM)]
    for identity in signalled:
        # A suspended process (Ctrl-Z, SIGSTOP) only reacts to SIGCONT and SIGKILL.
        identity.send_signal(signal.SIGCONT)
    waiting = wait_for_exit(signalled, timeout_ms=timeout_ms, on_progress=on_progress)
    for identity in waiting:
        identity.send_signal(signal.SIGKILL)
    wait_for_exit(waiting, timeout_ms=KILL_TIMEOUT_MS)
    return waiting


def wait_for_exit(
    identities: Iterable[ProcessIdentity], *, timeout_ms: int, on_progress: ProgressCallback | None = None
) -> list[ProcessIdentity]:
    """Block until all processes have exited or the timeout expires. Return those that are still running.

    `on_progress` is called every second with the remaining processes.
    """
    if not processes.HAS_PIDFDS:
        return _wait_by_polling(identities, timeout_ms, on_progress)
    with contextlib.ExitStack() as stack:
        poll = select.poll()
        waiting: dict[int, ProcessIdentity] = {}
        for identity in identities:
            descriptor = identity.open_pidfd()
            if descriptor is not None:
                stack.callback(os.close, descriptor)
                poll.register(descriptor, select.POLLIN)
                waiting[descriptor] = identity
        deadline_ms = clock.monotonic_ms() + timeout_ms
        while waiting and (remaining_ms := deadline_ms - clock.monotonic_ms()) > 0:
            exited = poll.poll(min(remaining_ms, PROGRESS_INTERVAL_MS))
            for descriptor, _event in exited:
                poll.unregister(descriptor)
                del waiting[descriptor]
            if on_progress is not None and waiting and not exited:
                on_progress(list(waiting.values()))
        return list(waiting.values())


def _wait_by_polling(
    identities: Iterable[ProcessIdentity], timeout_ms: int, on_progress: ProgressCallback | None
) -> list[ProcessIdentity]:
    now_ms = reported_ms = clock.monotonic_ms()
    deadline_ms = now_ms + timeout_ms
    while (waiting := [each for each in identities if each.is_alive()]) and now_ms < deadline_ms:
        time.sleep(POLL_INTERVAL_S)
        now_ms = clock.monotonic_ms()
        if on_progress is not None and now_ms - reported_ms >= PROGRESS_INTERVAL_MS:
            on_progress(waiting)
            reported_ms = now_ms
    return waiting


def describe_exit_status(status: int | None) -> str:
    """Describe an exit status, which is negative for a signal and None if unknown."""
    if status is None:
        return "exit status unknown"
    if status >= 0:
        return f"exit status {status}"
    try:
        return signal.Signals(-status).name
    except ValueError:
        return f"signal {-status}"

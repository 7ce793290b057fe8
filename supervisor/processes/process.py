"""Stops processes and waits for them to exit."""

import contextlib
import os
import select
import signal
from collections.abc import Iterable, Sequence

from pycluster.runtime import clock, polling
from pycluster.runtime.lifecycle import processes
from pycluster.runtime.lifecycle.processes import POLL_INTERVAL_S, ProcessIdentity

# Grace period between SIGTERM and SIGKILL. A node waits up to `shutdown-timeout` (10 s) for its replicas, and
# then needs some time to exit.
STOP_TIMEOUT_MS = 15_000
# How long a restart waits for a node to save or load its data. The node is not killed afterwards.
SAVING_TIMEOUT_MS = 600_000
# After SIGKILL, only kernel cleanup remains.
KILL_TIMEOUT_MS = 5_000
# How often progress is reported while processes stop.
PROGRESS_INTERVAL_MS = 1_000


def stop_all(
    identities: Iterable[ProcessIdentity], *, timeout_ms: int = STOP_TIMEOUT_MS
) -> list[ProcessIdentity]:
    """Terminate the processes, and kill those that are still running after `timeout_ms`. Blocks.

    Returns the processes that had to be killed.
    """
    remaining = wait_for_exit(terminate_all(identities), timeout_ms=timeout_ms)
    kill_all(remaining)
    return remaining


def terminate_all(identities: Iterable[ProcessIdentity]) -> list[ProcessIdentity]:
    """Send SIGTERM to the processes, and return those that were running."""
    signalled = [identity for identity in identities if identity.send_signal(signal.SIGTERM)]
    for identity in signalled:
        # A suspended process (Ctrl-Z, SIGSTOP) only handles SIGTERM after SIGCONT.
        identity.send_signal(signal.SIGCONT)
    return signalled


def kill_all(identities: Sequence[ProcessIdentity]) -> None:
    """Send SIGKILL to the processes and wait for them to exit. Blocks."""
    for identity in identities:
        identity.send_signal(signal.SIGKILL)
    wait_for_exit(identities, timeout_ms=KILL_TIMEOUT_MS)


def wait_for_exit(identities: Iterable[ProcessIdentity], *, timeout_ms: int) -> list[ProcessIdentity]:
    """Block until all processes have exited or the timeout expires. Return those that are still running."""
    if not processes.HAS_PIDFDS:
        running = list(identities)
        for _ in polling.poll(timeout_ms / 1_000, POLL_INTERVAL_S):
            if not (running := [each for each in running if each.is_alive()]):
                break
        return running
    deadline_ms = clock.monotonic_ms() + timeout_ms
    with contextlib.ExitStack() as stack:
        poll = select.poll()
        waiting: dict[int, ProcessIdentity] = {}
        for identity in identities:
            descriptor = identity.open_pidfd()
            if descriptor is not None:
                stack.callback(os.close, descriptor)
                poll.register(descriptor, select.POLLIN)
                waiting[descriptor] = identity
        while waiting and (remaining_ms := deadline_ms - clock.monotonic_ms()) > 0:
            for descriptor, _event in poll.poll(remaining_ms):
                poll.unregister(descriptor)
                del waiting[descriptor]
        return list(waiting.values())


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

"""Reaps the orphaned processes that the supervisor inherits when it is PID 1, as in a container."""

import contextlib
import os

import trio

POLL_INTERVAL_S = 0.5
OWN_CHILD_GRACE_S = 2.0
"""How long the task that started a child has to collect its exit status."""


async def reap_orphans() -> None:
    """Reap zombie children until cancelled.

    A child in the supervisor's own session may be a backup command, whose exit status another task awaits.
    Such a child is reaped only if it is still a zombie after ``OWN_CHILD_GRACE_S``.
    """
    while True:
        pid = _first_zombie()
        if pid is None:
            await trio.sleep(POLL_INTERVAL_S)
            continue
        # Either error means that the child's owner has reaped it.
        with contextlib.suppress(ChildProcessError, ProcessLookupError):
            await trio.sleep(OWN_CHILD_GRACE_S if os.getsid(pid) == os.getsid(0) else 0)
            os.waitpid(pid, os.WNOHANG)  # noqa: ASYNC222 - WNOHANG does not block


def _first_zombie() -> int | None:
    """Return the pid of an exited child without reaping it, or None."""
    try:
        child = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return None
    return None if child is None else child.si_pid

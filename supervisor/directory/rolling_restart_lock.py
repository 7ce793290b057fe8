"""The lock that allows one rolling restart per host and makes other commands wait for the new supervisor."""

import contextlib
import os
import time
from collections.abc import Iterator

from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock, is_locked, read_record
from pycluster.supervisor.errors import SupervisorError

WAIT_S_MAX = 15.0
"""A new supervisor starts in about a second, or longer on a busy machine. After this timeout it may never
start.
"""
POLL_INTERVAL_S = 0.05


@contextlib.contextmanager
def rolling_restart_lock(directory: ClusterDirectory) -> Iterator[FileLock]:
    """Hold the rolling restart lock in a context. Raises `SupervisorError` if another process holds it."""
    lock = FileLock(directory.rolling_restart_lock_path)
    if not lock.acquire():
        pid = read_record(lock.path).get("pid")
        pid_note = f" (pid {pid})" if pid else ""
        raise SupervisorError(f"another `restart --rolling`{pid_note} is already running on this host")
    try:
        lock.write({"pid": os.getpid()})
        yield lock
    finally:
        lock.release()


@contextlib.contextmanager
def replacing_supervisor(lock: FileLock) -> Iterator[None]:
    """Mark the supervisor as being replaced, so that other commands wait for it instead of starting one."""
    lock.write({"pid": os.getpid(), "replaces_supervisor": True})
    try:
        yield
    finally:
        lock.write({"pid": os.getpid()})


def wait_for_new_supervisor(directory: ClusterDirectory) -> None:
    """Block while the supervisor is being replaced, for at most `WAIT_S_MAX`."""
    path, deadline_s = directory.rolling_restart_lock_path, time.monotonic() + WAIT_S_MAX
    while read_record(path).get("replaces_supervisor") and is_locked(path) and time.monotonic() < deadline_s:
        time.sleep(POLL_INTERVAL_S)

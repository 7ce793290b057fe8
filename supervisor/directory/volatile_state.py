"""Discards the stored process IDs and boot-clock times when a stopped host starts.

Such values are meaningless after a reboot, in a new container and in a copy of the directory. The kernel's
boot ID reveals only a reboot, but in all three cases no process holds the lock on its pid record.
"""

import logging
from pathlib import Path

from pycluster.node.file_names import NODE_RECORD_FILE_NAME
from pycluster.runtime.lifecycle.shutdown_marker import remove_shutdown_marker
from pycluster.shared_state.lease_location import expire_page
from pycluster.shared_state.restarts import RESTART_PROGRESS_FILE_NAME
from pycluster.supervisor.directory.adoption import helper_records
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock, is_locked
from pycluster.supervisor.errors import translate_file_errors

log = logging.getLogger(__name__)

_PARTIAL_SNAPSHOT_PATTERN = "nodes/*/temp-[0-9]*.rdb"
"""A node keeps such a file if any process has the ID in the file's name."""


def discard_volatile_state(directory: ClusterDirectory) -> None:
    """Expire the lease and remove all stored process IDs, unless a process of this host is still running.

    Call this before starting a host's first process. No fsync is needed, because the start after a power
    failure repeats these steps. Raises `SupervisorError`.
    """
    path = directory.path
    with translate_file_errors(f"cannot write to {path}"):
        records = _pid_records(directory)
        if any(map(is_locked, records)):
            return
        for lock in map(FileLock, records):
            if lock.path.exists() and lock.acquire():
                lock.release()  # leaves the record empty
        remove_shutdown_marker(path)
        # A witness holds no lock while a rolling restart replaces its program.
        if not is_locked(directory.rolling_restart_lock_path):
            (path / RESTART_PROGRESS_FILE_NAME).unlink(missing_ok=True)
        for file in path.glob(_PARTIAL_SNAPSHOT_PATTERN):
            file.unlink(missing_ok=True)
        expire_page(path)


def release_lease_page(directory: ClusterDirectory) -> None:
    """Free the shared memory of the lease after a stop, unless a process of this host is still running."""
    try:
        if not any(map(is_locked, _pid_records(directory))):
            expire_page(directory.path)
    except OSError as exc:
        log.warning("cannot free the lease page: %s", exc)


def _pid_records(directory: ClusterDirectory) -> list[Path]:
    nodes = directory.path.glob(f"nodes/*/{NODE_RECORD_FILE_NAME}")
    return [directory.bus_pid_file, *helper_records(directory).values(), *nodes]

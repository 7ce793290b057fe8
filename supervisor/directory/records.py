"""Pid records and other lock files, each locked by its process."""

import fcntl
import json
import os
import time
from pathlib import Path
from typing import Any

from pycluster.runtime.files import copy_owner
from pycluster.runtime.lifecycle.namespaces import differing_namespaces
from pycluster.runtime.lifecycle.processes import ProcessIdentity

# After this many failed attempts, the lock is really held and not just being probed.
LOCK_ATTEMPTS_MAX = 20
LOCK_RETRY_DELAY_S = 0.005


class FileLock:
    """An exclusive lock on a file that holds a JSON record. It is released when this process exits."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._descriptor: int | None = None

    def acquire(self) -> bool:
        """Acquire the lock. Return False if another process holds it. Raises `OSError`."""
        flags = os.O_RDWR | os.O_CREAT | os.O_CLOEXEC
        try:
            descriptor = os.open(self.path, flags | os.O_EXCL, 0o600)
            copy_owner(self.path.with_name("cluster.json"), descriptor)
        except FileExistsError:
            descriptor = os.open(self.path, flags, 0o600)
        for _ in range(LOCK_ATTEMPTS_MAX):
            if _try_lock(descriptor, fcntl.LOCK_EX):
                # Discard the stale record of a killed process.
                os.ftruncate(descriptor, 0)
                self._descriptor = descriptor
                return True
            # A process that only checks the lock (`is_locked`) releases it at once.
            time.sleep(LOCK_RETRY_DELAY_S)
        os.close(descriptor)
        return False

    @property
    def descriptor(self) -> int:
        """The locked file descriptor, for passing the lock on to another program."""
        if self._descriptor is None:
            raise RuntimeError("the lock is not held")
        return self._descriptor

    def write(self, record: dict[str, Any]) -> None:
        """Replace the file's contents with `record`. The lock must be held."""
        os.ftruncate(self.descriptor, 0)
        os.pwrite(self.descriptor, (json.dumps(record) + "\n").encode(), 0)

    def release(self) -> None:
        """Release the lock and leave the file empty."""
        if self._descriptor is not None:
            os.ftruncate(self._descriptor, 0)
            os.close(self._descriptor)
            self._descriptor = None


def is_locked(path: Path) -> bool:
    """True if a running process has locked this file. A copy of a locked file is unlocked. Raises
    `OSError`.
    """
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return False
    try:
        return not _try_lock(descriptor, fcntl.LOCK_SH)
    finally:
        os.close(descriptor)


def _try_lock(descriptor: int, kind: int) -> bool:
    try:
        fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def read_record(path: Path) -> dict[str, Any]:
    """Return the JSON object in a file, or an empty dict if the file is missing or incomplete."""
    try:
        record = json.loads(path.read_text())
    except OSError, ValueError:
        return {}
    return record if isinstance(record, dict) else {}


def is_running(record: Path) -> bool:
    """True if the process that a pid record names is running, even if it is not visible from here."""
    return is_locked(record) and "pid" in read_record(record)


def lock_holder(record: Path) -> ProcessIdentity | None:
    """Return the running process that a pid record names, or None."""
    identity = ProcessIdentity.from_record(fields := read_record(record))
    # In another PID namespace, an unrelated process may have the same pid and start time.
    if identity is None or not is_locked(record) or "pid" in differing_namespaces(fields):
        return None
    # In a copied directory, a new process may have locked the original's record since the first read.
    return identity if identity.to_record().items() <= read_record(record).items() else None

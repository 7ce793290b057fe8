"""Records in small files: those of living processes, which lock theirs, and files that are replaced
atomically."""

import fcntl
import json
import os
import time
from pathlib import Path
from typing import Any

from pycluster.runtime.processes import ProcessIdentity

# After so many attempts, the lock has a real owner.
LOCK_ATTEMPTS_MAX = 20
LOCK_INTERVAL_S = 0.005


class FileLock:
    """An exclusive lock on a file, with a record inside; it ends with this process."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._descriptor: int | None = None

    def acquire(self) -> bool:
        """Take the lock; False if another process has it. Raises OSError."""
        descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        for _ in range(LOCK_ATTEMPTS_MAX):
            if _lock(descriptor, fcntl.LOCK_EX):
                # The record of a process that was killed names nobody any more.
                os.ftruncate(descriptor, 0)
                self._descriptor = descriptor
                return True
            # A process that only checks the lock (`is_locked`) releases it at once.
            time.sleep(LOCK_INTERVAL_S)
        os.close(descriptor)
        return False

    @property
    def descriptor(self) -> int:
        """The file's descriptor, for a program that is to have the lock as well."""
        if self._descriptor is None:
            raise RuntimeError("the lock is not held")
        return self._descriptor

    def write(self, record: dict[str, Any]) -> None:
        """Replace the file's contents by ``record``; the lock must be held."""
        if self._descriptor is None:
            raise RuntimeError("the lock is not held")
        os.ftruncate(self._descriptor, 0)
        os.pwrite(self._descriptor, (json.dumps(record) + "\n").encode(), 0)

    def release(self) -> None:
        """Release the lock; the file stays, empty."""
        if self._descriptor is not None:
            os.ftruncate(self._descriptor, 0)
            os.close(self._descriptor)
            self._descriptor = None


def is_locked(path: Path) -> bool:
    """Whether a living process has locked this very file, rather than a copy of it; raises OSError."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return False
    try:
        return not _lock(descriptor, fcntl.LOCK_SH)
    finally:
        os.close(descriptor)


def _lock(descriptor: int, kind: int) -> bool:
    try:
        fcntl.flock(descriptor, kind | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def read_record(path: Path) -> dict[str, Any]:
    """The JSON object in a file; empty if the file does not exist or is incomplete."""
    try:
        record = json.loads(path.read_text())
    except (OSError, ValueError):
        return {}
    return record if isinstance(record, dict) else {}


def owner(record: Path) -> ProcessIdentity | None:
    """The living process that a record names; None if there is none."""
    identity = ProcessIdentity.from_record(read_record(record))
    return identity if identity is not None and is_locked(record) else None


def write_atomically(path: Path, text: str, *, mode: int = 0o644) -> None:
    """Replace a file's contents so that a reader, or a crash, sees the old or the new ones, never a part."""
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode)
    try:
        with os.fdopen(descriptor, "w") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
    except OSError:
        temporary.unlink()
        raise

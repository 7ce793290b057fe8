"""Models of network and FUSE file systems, which patch this process's system calls for every path."""

import errno
import fcntl
import os
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, NoReturn

import pytest

_fstat, _flock, _fsync, _rename, _rmdir = os.fstat, fcntl.flock, os.fsync, os.rename, os.rmdir


def refusing(code: int) -> Callable[..., NoReturn]:
    """Return a function that fails with this errno."""

    def refuse(*_args: object, **_options: object) -> NoReturn:
        raise OSError(code, os.strerror(code))

    return refuse


class Share:
    """NFS between hosts: only a regular file is locked, and an open file keeps its directory.

    The server deletes a closed file with a delay, so the first attempt to remove a directory fails.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._attempted: set[tuple[str, Path]] = set()
        monkeypatch.setattr(fcntl, "flock", self.flock)
        monkeypatch.setattr(os, "rmdir", self.rmdir)

    def flock(self, descriptor: int, operation: int) -> None:
        if stat.S_ISREG(_fstat(descriptor).st_mode):
            _flock(descriptor, operation)

    def rmdir(self, path: Any, *, dir_fd: int | None = None) -> None:
        found = _resolve(path, dir_fd)
        if _has_open_file(found) or (found.suffix == ".partial" and self._is_first("rmdir", found)):
            refusing(errno.ENOTEMPTY)()
        _rmdir(path, dir_fd=dir_fd)

    def _is_first(self, operation: str, path: Path) -> bool:
        """Return True for every other attempt."""
        self._attempted ^= {(operation, path)}
        return (operation, path) in self._attempted


class FuseMount(Share):
    """Also lacks links, the fsync of a directory, and the status of a deleted file."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(monkeypatch)
        # pytest captures output in deleted files.
        self._earlier = {each.stat().st_ino for each in _open_descriptors() if each.exists()}
        monkeypatch.setattr(os, "fstat", self.fstat)
        monkeypatch.setattr(os, "fsync", self.fsync)
        for name in ("link", "symlink", "chmod"):
            monkeypatch.setattr(os, name, refusing(errno.EOPNOTSUPP))

    def fstat(self, descriptor: int) -> os.stat_result:
        status = _fstat(descriptor)
        return status if status.st_nlink or status.st_ino in self._earlier else refusing(errno.ENOENT)()

    def fsync(self, descriptor: int) -> None:
        if stat.S_ISDIR(_fstat(descriptor).st_mode):
            refusing(errno.EOPNOTSUPP)()
        _fsync(descriptor)


class SmbShare(FuseMount):
    """Also reports a lock conflict as EACCES, and restricts renames. A virus scanner delays each of them."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(monkeypatch)
        monkeypatch.setattr(os, "rename", self.rename)

    def flock(self, descriptor: int, operation: int) -> None:
        try:
            super().flock(descriptor, operation)
        except BlockingIOError:
            refusing(errno.EACCES)()

    def rename(self, source: Any, target: Any, *, src_dir_fd: int | None = None) -> None:
        found = _resolve(source, src_dir_fd)
        if {*Path(target).name} & {*'\\:*?"<>|'}:
            refusing(errno.EINVAL)()
        if _has_open_file(found) or Path(target).is_dir() or self._is_first("rename", found):
            refusing(errno.EACCES)()
        _rename(source, target, src_dir_fd=src_dir_fd)


SHARES = (pytest.param(Share, id="nfs"), pytest.param(FuseMount, id="fuse"), pytest.param(SmbShare, id="smb"))


def _resolve(path: Any, directory: int | None) -> Path:
    return Path("" if directory is None else f"/proc/self/fd/{directory}", path).resolve()


def _open_descriptors() -> list[Path]:
    return [*Path("/proc/self/fd").iterdir()]


def _has_open_file(path: Path) -> bool:
    """Return whether this process has `path` or anything beneath it open, except a directory at `path`."""
    for link in _open_descriptors():
        with suppress(FileNotFoundError):
            if (file := link.readlink()).is_relative_to(path) and not (file == path and path.is_dir()):
                return True
    return False

"""Atomic file replacement, including on file systems where fsync fails."""

import errno
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from pycluster.runtime.files import replace_file, sync_directory


def test_replace_file_sets_content_and_mode_and_removes_temp_file(tmp_path: Path) -> None:
    path = tmp_path / "settings"
    (tmp_path / "settings.tmp").write_bytes(b"left by a crash")
    replace_file(path, b"old")
    replace_file(path, b"new", mode=0o600)
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"new", 0o600)
    assert [entry.name for entry in tmp_path.iterdir()] == ["settings"]


def test_failed_replace_keeps_old_file_and_removes_temp_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "settings"
    replace_file(path, b"old")
    monkeypatch.setattr(os, "fsync", failing_fsync(errno.ENOSPC))
    with pytest.raises(OSError, match="No space"):
        replace_file(path, b"new")
    assert path.read_bytes() == b"old"
    assert [entry.name for entry in tmp_path.iterdir()] == ["settings"]


def test_sync_directory_ignores_einval_but_raises_eio(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Fsync on a directory in /proc fails with EINVAL.
    sync_directory(Path("/proc/self"))
    monkeypatch.setattr(os, "fsync", failing_fsync(errno.EIO))
    with pytest.raises(OSError, match="Input"):
        sync_directory(tmp_path)


def failing_fsync(number: int) -> Callable[[int], None]:
    def fsync(_descriptor: int) -> None:
        raise OSError(number, os.strerror(number))

    return fsync

"""`up` names the feature that the file system of a cluster directory lacks."""

import errno
import os
from pathlib import Path

import pytest

from pycluster.supervisor.changes.checks.file_system import check_file_system
from pycluster.supervisor.errors import InputError


def fail_with(monkeypatch: pytest.MonkeyPatch, function: str, number: int) -> None:
    def fail(*_arguments: object, **_options: object) -> None:
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(function, fail)


@pytest.mark.parametrize(
    ("function", "number", "feature"),
    [
        ("fcntl.flock", errno.ENOLCK, "file locks"),
        ("socket.socket.bind", errno.EOPNOTSUPP, "Unix sockets"),
        ("socket.socket.bind", errno.EPERM, "Unix sockets"),
        ("pathlib.Path.replace", errno.ENOSYS, "replacing a file by a rename"),
        ("pathlib.Path.chmod", errno.EPERM, "file permissions"),
    ],
)
def test_missing_feature_is_named_with_a_remedy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, function: str, number: int, feature: str
) -> None:
    fail_with(monkeypatch, function, number)
    with pytest.raises(InputError, match=f"does not support {feature} .*local disk .* with --dir"):
        check_file_system(tmp_path / "new" / "cluster")
    assert not list(tmp_path.iterdir())


def test_locks_that_exclude_no_process_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("fcntl.flock", lambda *_arguments: None)
    with pytest.raises(InputError, match="file locks"):
        check_file_system(tmp_path)


def test_full_disk_is_not_a_missing_feature(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    fail_with(monkeypatch, "pathlib.Path.write_bytes", errno.ENOSPC)
    check_file_system(tmp_path)
    assert not list(tmp_path.iterdir())

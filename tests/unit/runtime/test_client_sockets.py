import os
import socket
from pathlib import Path

import pytest

from pycluster.runtime import client_sockets
from pycluster.runtime.client_sockets import (
    ensure_socket_folder,
    listen_unix,
    port_of,
    remove_stale_sockets,
    socket_folder,
    socket_path,
)


@pytest.fixture(autouse=True)
def parent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Create the socket folders in `tmp_path` instead of /tmp."""
    monkeypatch.setattr(client_sockets, "PARENT", tmp_path)
    return tmp_path


def test_each_directory_has_a_folder_of_its_own_whatever_it_is_called(tmp_path: Path) -> None:
    data = tmp_path / ("long" * 50)
    data.mkdir()
    (tmp_path / "link").symlink_to(data)
    assert socket_folder(tmp_path / "link") == socket_folder(data) != socket_folder(tmp_path)
    assert len(socket_path(data, 65_535).relative_to(tmp_path).parts[0]) < 30


def test_other_users_may_enter_and_connect_unless_the_settings_say_otherwise(tmp_path: Path) -> None:
    with (
        listen_unix(tmp_path, 1, mode=0, group="") as open_to_all,
        listen_unix(tmp_path, 2, mode=0o700, group=str(os.getegid())) as private,
    ):
        assert socket_folder(tmp_path).stat().st_mode & 0o777 == 0o755
        modes = [Path(each.getsockname()).stat().st_mode & 0o777 for each in (open_to_all, private)]
        assert modes == [0o777, 0o700]
        assert [port_of(each) for each in (open_to_all, private)] == [1, 2]


def test_a_dead_process_leaves_nothing_that_stays(tmp_path: Path) -> None:
    listen_unix(tmp_path, 1, mode=0, group="").close()
    with listen_unix(tmp_path, 1, mode=0, group="") as living:
        with pytest.raises(OSError, match="in use"):
            listen_unix(tmp_path, 1, mode=0, group="")
        listen_unix(tmp_path, 2, mode=0, group="").close()
        remove_stale_sockets(tmp_path)
        assert [each.name for each in socket_folder(tmp_path).iterdir()] == ["1.sock"]
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(living.getsockname())
    remove_stale_sockets(tmp_path, [1])
    assert list(socket_folder(tmp_path).iterdir()) == []
    remove_stale_sockets(tmp_path)
    assert not socket_folder(tmp_path).exists()
    remove_stale_sockets(tmp_path)


def test_a_name_that_somebody_else_has_taken_is_not_used(tmp_path: Path) -> None:
    (tmp_path / "theirs").mkdir()
    (tmp_path / "folder").symlink_to(tmp_path / "theirs")
    with pytest.raises(PermissionError, match="another user"):
        ensure_socket_folder(tmp_path / "folder")

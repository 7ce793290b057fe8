import os
import socket
from pathlib import Path

import pytest

from pycluster.runtime.sockets import client_sockets
from pycluster.runtime.sockets.client_sockets import (
    ensure_socket_directory,
    listen_unix,
    port_of,
    remove_stale_sockets,
    socket_directory,
    socket_path,
)


@pytest.fixture(autouse=True)
def parent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Create the socket folders in `tmp_path` instead of /tmp."""
    monkeypatch.setattr(client_sockets, "SOCKET_BASE_DIRECTORY", tmp_path)
    return tmp_path


def test_socket_folder_is_short_and_unique_per_resolved_directory(tmp_path: Path) -> None:
    data = tmp_path / ("long" * 50)
    data.mkdir()
    (tmp_path / "link").symlink_to(data)
    assert socket_directory(tmp_path / "link") == socket_directory(data) != socket_directory(tmp_path)
    assert len(socket_path(data, 65_535).relative_to(tmp_path).parts[0]) < 30


def test_socket_is_world_accessible_unless_mode_is_set(tmp_path: Path) -> None:
    with (
        listen_unix(tmp_path, 1, mode=0, group="") as open_to_all,
        listen_unix(tmp_path, 2, mode=0o700, group=str(os.getegid())) as private,
    ):
        assert socket_directory(tmp_path).stat().st_mode & 0o777 == 0o755
        modes = [Path(each.getsockname()).stat().st_mode & 0o777 for each in (open_to_all, private)]
        assert modes == [0o777, 0o700]
        assert [port_of(each) for each in (open_to_all, private)] == [1, 2]


def test_stale_sockets_are_replaced_or_removed_and_live_ones_kept(tmp_path: Path) -> None:
    listen_unix(tmp_path, 1, mode=0, group="").close()
    with listen_unix(tmp_path, 1, mode=0, group="") as live:
        with pytest.raises(OSError, match="in use"):
            listen_unix(tmp_path, 1, mode=0, group="")
        listen_unix(tmp_path, 2, mode=0, group="").close()
        remove_stale_sockets(tmp_path)
        assert [each.name for each in socket_directory(tmp_path).iterdir()] == ["1.sock"]
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(live.getsockname())
    remove_stale_sockets(tmp_path, [1])
    assert list(socket_directory(tmp_path).iterdir()) == []
    remove_stale_sockets(tmp_path)
    assert not socket_directory(tmp_path).exists()
    remove_stale_sockets(tmp_path)


def test_symlink_at_socket_folder_path_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "theirs").mkdir()
    (tmp_path / "folder").symlink_to(tmp_path / "theirs")
    with pytest.raises(PermissionError, match="another user"):
        ensure_socket_directory(tmp_path / "folder")

"""Unix sockets that only their owner can connect to."""

import socket
import stat
from pathlib import Path

import pytest

from pycluster.runtime.sockets.private_socket import listen_privately


def test_socket_has_mode_0600_and_replaces_existing_socket(tmp_path: Path) -> None:
    path = tmp_path / "a.sock"
    with listen_privately(path), listen_privately(path) as later, socket.socket(socket.AF_UNIX) as client:
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        client.connect(str(path))
        later.settimeout(5)
        later.accept()[0].close()


def test_missing_directory_raises(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        listen_privately(tmp_path / "missing" / "a.sock")

"""CLI errors when the supervisor does not respond."""

import socket
import threading
from pathlib import Path

import pytest

from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections import control


def test_supervisor_exit_mid_request_is_distinguished_from_no_supervisor(tmp_path: Path) -> None:
    path = tmp_path / "supervisor.sock"
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listener:
        listener.bind(str(path))
        listener.listen()

        def disconnect() -> None:
            connection, _address = listener.accept()
            with connection:
                connection.recv(1)

        supervisor = threading.Thread(target=disconnect)
        supervisor.start()
        with (
            pytest.raises(SupervisorError, match=r"exited before the operation finished; .* resumes it"),
            control.require_supervisor(tmp_path, "no node can be added"),
        ):
            control.request(path, {"t": "AddNodes"})
        supervisor.join()
    with (
        pytest.raises(SupervisorError, match="so no node can be added"),
        control.require_supervisor(tmp_path, "no node can be added"),
    ):
        control.request(path, {"t": "AddNodes"})

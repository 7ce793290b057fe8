"""Commands sent to nodes before they are stopped."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.monitoring.connections.probe import Target
from pycluster.supervisor.processes.shutdown import nodes as stopping


@pytest.fixture
def port() -> Iterator[int]:
    """A port that this process listens on."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


def sent_commands(
    monkeypatch: pytest.MonkeyPatch, folder: Path, port: int, password: str
) -> list[tuple[str, ...]]:
    """Return the commands received by a node that does not support member login. The node's record points to
    this process.
    """
    settings = {"requirepass": password} if password else {}
    config = ClusterConfig.new(
        host="127.0.0.1", port=port, nodes=1, replicas=0, settings=settings, log_format="text"
    )
    directory = ClusterDirectory(folder)
    directory.write_config(config)
    lock = FileLock(directory.node_record_file(config.nodes[0]))
    assert lock.acquire()
    identity = ProcessIdentity.from_pid(os.getpid())
    assert identity is not None
    lock.write({"node_id": config.nodes[0].node_id, "run_id": "a" * 40, **identity.to_record()})
    received: list[tuple[str, ...]] = []

    def execute(target: Target, commands: list[tuple[str, ...]]) -> None:
        if target.secret:
            raise PermissionError
        received.extend(commands)

    monkeypatch.setattr(stopping, "execute", execute)
    stopping.enable_save_on_sigterm(directory, config)
    lock.release()
    return received


@pytest.mark.parametrize("password", ["", "word"])
def test_legacy_node_without_internal_auth_is_configured_to_save(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, port: int, password: str
) -> None:
    login = [("AUTH", password)] if password else []
    setting = ("CONFIG", "SET", "shutdown-on-sigterm", "save")
    assert sent_commands(monkeypatch, tmp_path, port, password) == [*login, setting]


def test_password_is_not_sent_to_port_that_node_does_not_own(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, port: int
) -> None:
    assert sent_commands(monkeypatch, tmp_path, port - 1, "word") == []

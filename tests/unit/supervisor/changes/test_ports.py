"""Free port allocation: successive calls return different ports, even before they are bound."""

import os
import socket

import pytest

from pycluster.supervisor.changes.checks import ports
from pycluster.supervisor.directory.port_owner import port_owner_suffix
from pycluster.supervisor.errors import StartError


def test_ports_are_not_reused_until_range_is_exhausted(monkeypatch):
    monkeypatch.setattr(ports, "AUTO_PORT_RANGE", ports.AUTO_PORT_RANGE[:300])
    monkeypatch.setattr(ports, "_port_cursor", ports._PortCursor())
    allocated = [port for count in [1, 4, 1, 8] * 10 for port in _allocate(count)]
    assert len(allocated) == len(set(allocated)) == 140
    assert set(allocated) <= set(ports.AUTO_PORT_RANGE)


def test_request_larger_than_range_is_rejected():
    with pytest.raises(StartError, match="20000 consecutive free ports"):
        ports.find_free_port_range(20_000)


def test_port_owner_is_identified_by_pid_or_cluster_directory(tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        assert port_owner_suffix(port).endswith(f", pid {os.getpid()}")
        node_folder = tmp_path / "nodes" / str(port)
        node_folder.mkdir(parents=True)
        (tmp_path / "cluster.json").touch()
        monkeypatch.chdir(node_folder)
        assert port_owner_suffix(port) == f" by the cluster in {tmp_path}"
    assert port_owner_suffix(port) == ""


def _allocate(count):
    start = ports.find_free_port_range(count)
    return range(start, start + count)

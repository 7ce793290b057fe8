"""Free port allocation: successive calls return different ports, even before they are bound."""

import os
import socket

import pytest

from pycluster.supervisor.directory.port_owner import port_owner_suffix
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.provisioning import ports


def test_no_port_is_given_twice_before_all_others_were(monkeypatch):
    monkeypatch.setattr(ports, "FREE_PORTS", ports.FREE_PORTS[:300])
    monkeypatch.setattr(ports, "_port_cursor", ports._PortCursor())
    given = [port for count in [1, 4, 1, 8] * 10 for port in _row(count)]
    assert len(given) == len(set(given)) == 140
    assert set(given) <= set(ports.FREE_PORTS)


def test_a_row_that_is_longer_than_the_range_is_refused():
    with pytest.raises(StartError, match="no 20000 free ports in a row"):
        ports.free_port_range(20_000)


def test_whoever_has_a_port_is_named_and_a_cluster_by_its_folder(tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        assert port_owner_suffix(port).endswith(f", pid {os.getpid()}")
        node_folder = tmp_path / "nodes" / str(port)
        node_folder.mkdir(parents=True)
        (tmp_path / "cluster.json").touch()
        monkeypatch.chdir(node_folder)
        assert port_owner_suffix(port) == f" by the cluster in {tmp_path}"
    assert port_owner_suffix(port) == ""


def _row(count):
    start = ports.free_port_range(count)
    return range(start, start + count)

"""File permissions of a cluster in a world-readable, world-writable directory."""

import stat
import subprocess

import pytest
from support.cluster_state import suspended_cluster
from support.command_line import CommandLine, pycluster
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range


@pytest.mark.extended
def test_sockets_and_data_are_inaccessible_to_other_users(command_line: CommandLine) -> None:
    folder = command_line.path
    folder.mkdir()
    folder.chmod(0o777)
    port = find_free_port_range(4)
    port_args = ("--port", str(port), "--plain-port", str(port + 2), "--bus-port", str(port + 3))
    args = ("up", "--dir", str(folder), "--detach", "--nodes", "1", "--replicas", "0", *port_args)
    subprocess.run([*pycluster(), *args], umask=0, check=True, capture_output=True)
    wait_until((folder / "relay.sock").exists, "the relay's startup")
    # The bus deletes temporary files shortly after the start.
    with suspended_cluster(folder):
        modes = {entry.name: entry.stat().st_mode for entry in folder.iterdir()}
    sockets = [name for name, mode in modes.items() if stat.S_ISSOCK(mode)]
    assert {"bus.sock", "relay.sock", "supervisor.sock", f"node-{port}.sock"} <= set(sockets)
    assert {stat.S_IMODE(modes[name]) for name in sockets} == {0o600}
    assert stat.S_IMODE(modes["nodes"]) == 0o700
    assert {name for name, mode in modes.items() if mode & 0o077} == set()

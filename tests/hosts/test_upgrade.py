"""Hosts are upgraded to the next version one at a time and rolled back, while clients keep running."""

import os
import re
from pathlib import Path

import attrs
import pytest
from hosts.clients import Counter
from hosts.machines import PORT, Host, running_witness, wait_for_replicas, wait_for_voters
from support.next_version import NEXT_VERSION, make_next_version
from support.waiting import wait_until

from pycluster.runtime.lifecycle.release import VERSION

ROLLING_TIMEOUT_S = 480


class Installation:
    """The pycluster installation of a host: either the version under test or the simulated next version."""

    def __init__(self, host: Host, folder: Path) -> None:
        self._symlink = folder / f"installed-{host.machine.address}"
        self._symlink.symlink_to(folder)
        search_path = f"PYTHONPATH={self._symlink}:{os.environ.get('PYTHONPATH', '')}"
        command_prefix = (*host.cli.command_prefix, "env", f"--chdir={folder}", search_path)
        self.host = host.with_cli(attrs.evolve(host.cli, command_prefix=command_prefix))

    def install(self, folder: Path) -> None:
        """Install the version in `folder`. Running processes keep their version."""
        new = self._symlink.with_suffix(".new")
        new.symlink_to(folder)
        new.replace(self._symlink)


@pytest.mark.extended
@pytest.mark.timeout(2 * ROLLING_TIMEOUT_S)
def test_rolling_restart_upgrades_and_rolls_back_all_hosts_without_client_errors(
    hosts: tuple[Host, ...], tmp_path: Path
) -> None:
    empty_folder, next_folder = tmp_path / "nothing", tmp_path / "next"
    empty_folder.mkdir()
    make_next_version(next_folder)
    installations = [Installation(host, empty_folder) for host in hosts]
    first, second, third = (each.host for each in installations)
    first.up("--nodes", "1", "--replicas", "0", "--cluster-node-timeout", "15000")
    second.join(first)
    with running_witness(third, first):
        wait_for_voters(first, 3)
        wait_for_replicas(first, 1)
        with Counter(first).running() as counter:
            # One host keeps its version, because adjacent versions can run together.
            for each in installations[:2]:
                each.install(next_folder)
            assert _versions_after_restart(first) == [NEXT_VERSION, NEXT_VERSION, VERSION]
            mixed = f"pycluster {NEXT_VERSION}: supervisor, bus, {PORT}, host "
            wait_until(lambda: mixed in first.cli.run("status").stdout, "the hosts' versions")
            for each in installations:
                each.install(empty_folder)
            assert _versions_after_restart(first) == [VERSION] * 3
    assert counter.errors == []
    assert counter.count > 0


def _versions_after_restart(host: Host) -> list[str]:
    """Restart all hosts and return the version that each one reports, in order."""
    output = host.cli.succeed("restart", "--rolling", "--all-hosts", timeout_s=ROLLING_TIMEOUT_S)
    # A bus restarts only after the node of its host has switched over.
    assert re.findall(rf"(bus|{PORT}) restarted", output) == [str(PORT), "bus"] * 2
    return re.findall(r"this host runs pycluster (\S+)", output)

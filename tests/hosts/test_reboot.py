"""Hosts start after a reboot, which invalidates their stored process IDs and boot-clock times."""

import json

from hosts.machines import Host, wait_for_replicas, wait_for_voters
from support.waiting import wait_until

from pycluster.chaos.hosts import power_cut


def test_hosts_start_one_after_the_other_after_a_power_cut(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--appendonly", "yes")
    second.join(first)
    third.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    first.set_once_writable("key", "value")
    wait_until(lambda: first.node().save(), "a snapshot")
    power_cut(*hosts)
    # A power failure can truncate any file that is written without an fsync.
    for pattern in ("lease", "*.pid", "*.lock", "*.log", "nodes/*/node.json"):
        for file in third.cli.path.glob(pattern):
            file.write_bytes(b"")

    first.up()
    assert first.cli.status()["state"] == "down"
    assert first.set("key", "written without a quorum") != ""
    second.up()
    third.up()
    third.cli.wait_until_healthy()
    assert third.get("key") == "value"
    notes = json.loads(third.cli.run("doctor", "--json").stdout)["notes"]
    assert "lost-writes" in [each["kind"] for each in notes]

"""Every administrative command works on three hosts, also from a host that is not the coordinator."""

import json
import re

import pytest
from hosts.clients import cluster_client
from hosts.machines import PORT, Host, wait_for_replicas, wait_for_voters
from support.waiting import wait_until

from pycluster.chaos.hosts import primary_host_ids

VALUES = {f"key:{number}": str(number).encode() for number in range(20)}


@pytest.mark.extended
@pytest.mark.parametrize(
    "consistency",
    [
        "acknowledged",
        pytest.param("eventual", marks=pytest.mark.extended("the same test in acknowledged mode")),
    ],
)
def test_administrative_commands_succeed_and_keep_the_data(hosts: tuple[Host, ...], consistency: str) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--consistency", consistency)
    second.join(first)
    third.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    for key, value in VALUES.items():
        first.set_once_writable(key, value.decode())

    _change_settings(second, third)
    _add_shard(second, third, is_acknowledged=consistency == "acknowledged")
    _inspect(third)
    second.cli.succeed("restart", str(PORT + 1))
    second.cli.wait_until_healthy("the restart")
    # The primary has replicas on two other hosts, and is the last node of its host.
    removal = json.loads(first.cli.succeed("remove-node", str(PORT), "--json"))
    assert (removal["left"], len(removal["moved"])) == ([str(PORT)], 2)
    first.cli.wait_until_healthy("the moved replicas are in sync")
    assert len(first.cli.status()["elsewhere"]) == 4

    first.cli.succeed("down")
    wait_until(
        lambda: any(host.is_fenced for host in second.cluster_map.hosts), "the first host to be fenced"
    )
    third.cli.succeed("recover", "--lost", first.machine.address, "--yes")
    with cluster_client(second) as client:
        assert {key: client.get(key) for key in VALUES} == VALUES


def _change_settings(host: Host, other: Host) -> None:
    host.cli.succeed("config", "set", "maxmemory", "200mb")
    assert "209715200" in other.cli.succeed("config", "get", "maxmemory")
    other.cli.succeed("acl", "set", "ada", "on", ">secret", "~*", "+@read")
    assert "user ada on" in host.cli.succeed("acl", "list")


def _add_shard(host: Host, other: Host, *, is_acknowledged: bool) -> None:
    """Add a primary on `host` with a replica on `other`, give it slots, and switch over to the replica."""
    address = f"{host.machine.address}:{PORT + 1}"
    assert f"--replica-of {address}" in host.cli.succeed("add-node", "--replicas", "0")
    if is_acknowledged:
        assert f"add-node --replica-of {address}" in host.cli.run("rebalance").stderr
    other.cli.succeed("add-node", "--replica-of", address)
    wait_for_replicas(other, 1)
    other.cli.succeed("move-slots", "0-99", "--to", address)
    assert re.search(r"moved \d+ slots", other.cli.succeed("rebalance"))
    assert other.node(1).execute_command("CLUSTER FAILOVER")
    wait_until(lambda: other.host_id in primary_host_ids(host.cluster_map), "the switchover")


def _inspect(host: Host) -> None:
    wait_until(lambda: host.cli.run("doctor").returncode == 0, "all views agree")
    assert "handed over" in host.cli.succeed("history")
    assert len(json.loads(host.cli.succeed("top", "--once", "--json", "--interval", "0.1"))["rows"]) == 5
    assert "key:" in host.cli.succeed("hotkeys", "--big")
    assert "key:*" in host.cli.succeed("usage")
    assert "bus" in host.cli.succeed("logs")

"""Cluster-wide settings and users also reach hosts that were down or that join later."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from hosts.machines import Host, wait_for_replicas, wait_for_voters
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan

MIB = 2**20


def _maxmemory(host: Host) -> int:
    return int(host.node().config_get("maxmemory")["maxmemory"])


@pytest.mark.extended
def test_cluster_wide_settings_reach_joining_and_returning_hosts(lan: Lan, hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--maxmemory", "90mb")
    second.join(first)
    wait_for_replicas(first, 1)
    assert second.cli.succeed("config", "set", "maxmemory", "80mb") == "set maxmemory to 80mb on all hosts\n"
    third.join(first)
    assert [_maxmemory(host) for host in hosts] == [80 * MIB] * 3
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    refused = first.cli.run("config", "set", "maxmemory", "10000gb")
    assert refused.stderr.count("OOM killer") == 1
    assert all(f"{host.machine.address}:17000" in refused.stderr for host in hosts)
    third.cli.succeed("down")
    # The change may fail until the stopped host has been detected as down.
    wait_until(
        lambda: first.cli.run("config", "set", "maxmemory", "70mb").returncode == 0,
        "the stopped host to be detected as down",
    )
    second.cli.succeed("acl", "set", "ada", "on", ">word", "~*", "+@all")
    first.cli.succeed("down")
    first.cli.succeed("up", "--detach")
    assert _maxmemory(first) == 70 * MIB
    third.cli.succeed("up", "--detach")
    wait_until(lambda: _maxmemory(third) == 70 * MIB, "the settings on the restarted host")
    wait_until(
        lambda: third.node().acl_users() == ["ada", "application", "default"],
        "the users on the restarted host",
    )
    with lan.isolate(third.machine):
        partitioned = third.cli.run("config", "set", "maxmemory", "60mb")
        assert (partitioned.returncode, partitioned.stdout) == (1, "")
        assert "no quorum of voting hosts: no response from host" in partitioned.stderr
    wait_until(
        lambda: first.cli.run("config", "set", "maxmemory", "50mb").returncode == 0,
        "recovery from the partition",
    )
    wait_until(lambda: [_maxmemory(host) for host in hosts] == [50 * MIB] * 3, "the new setting on all hosts")
    assert "(set cluster-wide)" in third.cli.succeed("config", "get", "maxmemory")


@pytest.mark.without("user", reason="the test replaces the list of users")
@pytest.mark.extended("test_cluster_wide_settings_reach_joining_and_returning_hosts")
def test_rerunning_up_updates_all_hosts_unless_their_settings_differ(
    hosts: tuple[Host, ...], tmp_path: Path
) -> None:
    first, second, _third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--maxmemory", "90mb")
    second.join(first)
    wait_for_replicas(first, 1)
    changed = second.cli.run("up", "--maxmemory", "80mb", "--user", "ada on >word ~* +@all")
    assert changed.returncode == 0, changed.stderr
    assert changed.stderr.startswith("maxmemory is now 80mb on all hosts\n")
    assert [_maxmemory(host) for host in (first, second)] == [80 * MIB] * 2
    with ThreadPoolExecutor(2) as pool:
        limits = {first: "70mb", second: "75mb"}
        results = list(pool.map(lambda host: host.cli.run("up", "--maxmemory", limits[host]), limits))
    assert [each.returncode for each in results] == [0, 0], results
    assert _maxmemory(first) == _maxmemory(second)
    first.cli.succeed("up", "--user", "bob on >word ~* +@all")
    first.cli.succeed("up", "--user", "eve on >word ~* +@all")
    assert [host.node().acl_users() for host in (first, second)] == [["ada", "default", "eve"]] * 2
    first.cli.succeed("backup", str(tmp_path / "backup"))
    first.cli.succeed("acl", "delete", "ada")
    assert "has deleted them" in second.cli.succeed("restore", str(tmp_path / "backup"))
    assert [host.node().acl_users() for host in (first, second)] == [["default", "eve"]] * 2
    assert "users restored: ada" in second.cli.succeed("restore", str(tmp_path / "backup"), "--users")
    assert [host.node().acl_users() for host in (first, second)] == [["ada", "default", "eve"]] * 2
    # After `unset`, each host reverts to its own value, and `up` on another host does not change it.
    first.cli.succeed("config", "unset", "maxmemory")
    assert [_maxmemory(host) for host in (first, second)] == [70 * MIB, 75 * MIB]
    first.cli.succeed("up", "--maxmemory", "60mb")
    assert [_maxmemory(host) for host in (first, second)] == [60 * MIB, 75 * MIB]

"""The procedures of `docs/guides/hosts.md`, except the removal of a lost host."""

import shutil

import pytest
import redis
from hosts.machines import BUS_PORT, blocked_replication, wait_for_voters
from hosts.runbook import PORTS_AND_CACHE, REDIS_PORT, RUNBOOK_TIMEOUT_S, Runbook
from support.advice import advised_commands, wait_for_report, wait_until_resolved
from support.shell_blocks import guide_commands

from pycluster.chaos.namespaces import Lan

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)


def _join_command(number: int) -> str:
    """Return the guide's `up --join` command for the host with this number."""
    return guide_commands("hosts.md")[4].replace("10.0.0.3", f"10.0.0.{number}")


@pytest.mark.extended
def test_cluster_is_created_and_a_host_is_added(runbook: Runbook) -> None:
    first, second, third, fourth = runbook.hosts
    make_password, create, _scp, join_second, join_third, _witness = guide_commands("hosts.md")
    runbook.run(first, make_password)
    runbook.setup.password = (first.folder / "password").read_text().strip()
    runbook.found(first, f"{create} --nodes 2 {PORTS_AND_CACHE}")
    runbook.copy_secret(first)
    runbook.run(second, join_second)
    runbook.run(third, join_third)
    runbook.fill(first, second, third)
    runbook.run(fourth, _join_command(4))
    runbook.finish(*runbook.hosts)
    assert sum(bool(shard.slots) for shard in fourth.cluster_map.shards) == 4


@pytest.mark.extended
@pytest.mark.usefixtures("single_host")
def test_single_host_is_extended_with_a_host_and_a_witness(runbook: Runbook) -> None:
    first, second, witness, _fourth = runbook.hosts
    for line in guide_commands("hosts.md#extend-a-single-host"):
        runbook.run(first, line)
    runbook.copy_secret(first)
    runbook.run(second, _join_command(2))
    [command] = advised_commands(
        second.cli,
        "would have no quorum",
        source="status",
        HOST="10.0.0.1",
        BUSPORT=str(BUS_PORT),
        FILE="secret",
        ADDRESS="10.0.0.3",
    )
    runbook.run_in_background(witness, command)
    wait_for_report(second.cli, "status", lambda output: "can lose any one host" in output)
    runbook.finish(first, second, witness)


@pytest.mark.extended("test_administrative_commands_succeed_and_keep_the_data")
@pytest.mark.timeout(900)
def test_capacity_is_added_with_manual_placement(runbook: Runbook) -> None:
    first, second = runbook.create(2, "--nodes 1 --replicas 0")
    third = runbook.hosts[2]
    runbook.run(third, f"{_join_command(3)} --nodes 1 --primaries 1")
    [rebalance] = guide_commands("hosts.md#add-a-host")
    runbook.run(third, rebalance)
    assert sum(bool(shard.slots) for shard in third.cluster_map.shards) == 2
    [add_replica] = advised_commands(third.cli, "would have no node left", source="status")
    runbook.run(second, f"{add_replica} --yes")
    wait_until_resolved(third.cli, "cannot lose", source="status")
    runbook.finish(first, second, third)


@pytest.mark.extended
def test_host_is_removed_and_joins_again(runbook: Runbook) -> None:
    first, *_others, fourth = hosts = runbook.create(4)
    remove, raise_limit = guide_commands("hosts.md#remove-a-host")
    runbook.wait_for_reported_sizes(first)
    assert "nothing was moved" in runbook.run(first, remove, status=2)
    # The drain must finish with the smallest size that its preview accepts. That size is larger if the
    # leaving host has the port's replica, whose replacement takes a share of another host's cache.
    for size in ("128mb", "160mb", "256mb"):
        for host in hosts[:3]:
            runbook.run(host, raise_limit.replace("SIZE", size))
        if "nothing was moved" not in runbook.run(first, f"{remove} --dry-run || true"):
            break
    runbook.run(first, f"{remove} --dry-run")
    assert not first.cluster_map.draining_hosts
    assert "has left the cluster" in runbook.run(first, remove)
    [down] = advised_commands(fourth.cli, "has been removed")
    runbook.run(fourth, down)
    shutil.rmtree(fourth.cli.path)
    runbook.finish(*hosts[:3])
    # The power cut may have emptied some of the cache's shards.
    runbook.fill(*hosts[:3])
    runbook.run(fourth, _join_command(4))
    runbook.finish(*hosts)


@pytest.mark.extended
def test_cluster_recovers_from_a_failed_host_and_from_network_faults(lan: Lan, runbook: Runbook) -> None:
    first, second, third = hosts = runbook.create()
    wait_for_voters(first, 3)
    first.power_cut()
    start = advised_commands(second.cli, "unreachable from the other hosts")[0]
    runbook.check_data(second)
    runbook.run(first, start)
    runbook.check(*hosts)
    with lan.isolate(second.machine):
        wait_for_report(third.cli, "status", lambda output: "down without a drain" in output)
        with second.client(REDIS_PORT, is_local=True) as client, pytest.raises(redis.ResponseError):
            client.set("job:0", "written in the minority")
        runbook.check_data(third)
    runbook.check(*hosts)
    with blocked_replication([first, second], third):
        wait_for_report(third.cli, "doctor", lambda output: "allow connections" in output)
    runbook.check(*hosts)
    runbook.finish(*hosts)


@pytest.mark.extended
def test_host_is_taken_down_for_maintenance(runbook: Runbook) -> None:
    first, second, _third = hosts = runbook.create()
    down, up, rebalance = guide_commands("hosts.md#take-a-host-down-for-maintenance")
    assert "can lose any one host" in runbook.run(first, "pycluster status")
    runbook.run(first, down)
    runbook.check_data(second)
    runbook.run(first, up)
    runbook.run(first, rebalance)
    runbook.finish(*hosts)


@pytest.mark.extended
def test_address_of_one_host_is_changed(runbook: Runbook) -> None:
    first, second = runbook.create(2, "--nodes 1 --replicas 0 --cache 32mb")
    moved = runbook.hosts[2]
    runbook.run(second, "pycluster down")
    second.cli.path.rename(moved.cli.path)
    runbook.run(moved, "pycluster up --detach --bind 10.0.0.3")
    runbook.check(first, moved)
    runbook.finish(first, moved)

"""Hosts that return to a shard that has served without persistence."""

import pytest
from hosts.machines import running_witness, wait_for_replicas, wait_for_voters
from hosts.runbook import Runbook
from support.advice import advised_commands, wait_for_report
from support.waiting import wait_until


@pytest.mark.extended
@pytest.mark.parametrize(
    "options",
    [(), ("--appendonly", "yes"), ("--save", "60 1", "--appendonly", "no")],
    ids=["off", "aof", "snapshots"],
)
def test_replica_that_was_down_does_not_restore_obsolete_data(
    runbook: Runbook, options: tuple[str, ...]
) -> None:
    first, second, witness, _fourth = runbook.hosts
    first.up("--nodes", "1", "--replicas", "0")
    second.join(first)
    with running_witness(witness, first):
        wait_for_voters(second, 3)
        wait_for_replicas(second, 1)
        first.set_once_writable("key", "old")
        second.cli.succeed("down")
        wait_until(lambda: any(each.is_fenced for each in first.cluster_map.hosts), "the fence")
        first.cli.succeed("up", "--save", "")
        first.set_once_writable("key", "new")
        first.power_cut()
        second.cli.run("up", "--detach", *options)
        first.cli.succeed("up", "--detach", *options)
        first.set_once_writable("other", "value")
        assert first.get("key") is None
        assert list(second.cli.path.glob("nodes/*/*.obsolete-*"))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("survivor", "remedy"), [("replica", "recover"), ("replica", "force"), ("primary", "recover")]
)
def test_queue_waits_for_a_lost_host_until_its_data_is_given_up(
    runbook: Runbook, survivor: str, remedy: str
) -> None:
    first, second, witness, _fourth = runbook.hosts
    first.up("--nodes", "1", "--replicas", "0", "--save", "")
    second.join(first)
    with running_witness(witness, first):
        wait_for_voters(second, 3)
        wait_for_replicas(second, 1)
        first.set_once_writable("key", "value")
        if survivor == "primary":
            first, second = second, first
        for host in (second, first):
            host.power_cut()
        second.cli.run("up", "--detach")
        wait_for_report(second.cli, "status", lambda text: f"the host of {first.machine.address}:" in text)
        recover = advised_commands(second.cli, "unreachable from the other hosts")[-1]
        if remedy == "recover":
            assert "0-16383: the data is lost" in runbook.run(second, recover, stdin="y\ny\n")
        else:
            second.node().execute_command("CLUSTER", "FAILOVER", "FORCE")
        second.set_once_writable("key", "new")

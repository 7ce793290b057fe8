"""A replica's files stay old until it has rewritten its AOF after a full sync. They replace no newer data."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from hosts.machines import Host, blocked_replication, running_witness, wait_for_replicas, wait_for_voters
from support.advice import advised_commands
from support.waiting import wait_until

from pycluster.chaos.hosts import kill

pytestmark = pytest.mark.extended("the simulated scenarios in tests/simulation/aof_scenarios.py")

BACKLOG_BYTES = 1 << 20
KEY_DELAY_US = 200_000
KEYS = 1_000
"""With the delay, the rewrite outlasts the test."""


@pytest.fixture
def pair(hosts: tuple[Host, ...]) -> Iterator[tuple[Host, Host]]:
    """The hosts of a primary and of an in-sync replica whose files still have a deleted session."""
    first, second, third = hosts
    first.up(*f"--nodes 1 --replicas 0 --appendonly yes --repl-backlog-size {BACKLOG_BYTES}".split())
    second.join(first)
    with running_witness(third, first), first.node() as primary, second.node() as replica:
        wait_for_voters(first, 3)
        wait_for_replicas(first, 1)
        primary.set("session", "alice")
        assert primary.waitaof(1, 1, 0) == [1, 1]
        replica.config_set("rdb-key-save-delay", KEY_DELAY_US)
        with blocked_replication([second], first):
            primary.client_kill_filter(_type="replica")
            primary.delete("session")
            primary.mset({f"{{job}}{number}": bytes(4 * BACKLOG_BYTES // KEYS) for number in range(KEYS)})
        wait_until(lambda: replica.info("persistence")["aof_rewrite_in_progress"], "the full sync")
        wait_for_replicas(first, 1)
        yield first, second


def test_restart_waits_until_the_aof_is_complete(pair: tuple[Host, Host]) -> None:
    first, second = pair
    log, process = first.cli.directory.supervisor_log, first.cli.node_process(0)
    with ThreadPoolExecutor() as threads:
        restart = threads.submit(first.cli.succeed, "restart", first.cli.config.nodes[0].name)
        wait_until(lambda: "has completed its AOF" in log.read_text(), "the restart to wait")
        assert (first.set("late", "write"), process.is_alive()) == ("", True)
        second.node().config_set("rdb-key-save-delay", 0)
        restart.result()
    assert second.node().info("replication")["role"] == "master"


def test_down_switches_over_only_once_the_aof_is_complete(pair: tuple[Host, Host]) -> None:
    first, second = pair
    log = first.cli.directory.node_log(first.cli.config.nodes[0])
    with ThreadPoolExecutor() as threads:
        down = threads.submit(first.cli.succeed, "down")
        wait_until(lambda: "still serving while a replica" in log.read_text(), "a refused switchover")
        assert (first.set("late", "write"), second.node().info("replication")["role"]) == ("", "slave")
        second.node().config_set("rdb-key-save-delay", 0)
        down.result()
    wait_until(lambda: second.node().info("replication")["role"] == "master", "the switchover")
    wait_until(lambda: second.node().waitaof(1, 0, 0)[0], "an fsync")
    kill(second)
    second.cli.succeed("up", "--detach")
    wait_until(lambda: second.get("late") == "write", "the restart without the first host")
    assert second.get("session") is None


@pytest.mark.parametrize("way_out", ["up", "recover", "force"])
def test_shard_with_old_files_waits_for_the_former_primary(pair: tuple[Host, Host], way_out: str) -> None:
    first, second = pair
    kill(first)
    second.set_once_writable("late", "write")
    wait_until(lambda: not second.cluster_map.shards[0].in_sync_set, "the former primary to leave the set")
    kill(second)
    assert "the last copy of a shard may be on the unreachable" in second.cli.run("up", "--detach").stdout
    assert f"waiting for the host of {first.machine.address}" in second.cli.run("status").stdout
    assert "The cluster is down" in second.set("key", "value")
    if way_out == "up":
        first.cli.succeed("up", "--detach")
    elif way_out == "recover":
        command = advised_commands(second.cli, "unreachable from the other hosts", source="status")[-1]
        assert "part of the data may be lost" in second.cli.shell(f"{command} --yes")
    else:
        assert second.node().execute_command("CLUSTER", "FAILOVER", "FORCE")
    survivor = first if way_out == "up" else second
    survivor.set_once_writable("key", "value")
    expected = (None, KEYS + 1) if way_out == "up" else ("alice", 2)
    assert (survivor.get("session"), survivor.node().dbsize()) == expected

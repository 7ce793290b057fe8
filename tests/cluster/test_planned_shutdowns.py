"""Data that survives a planned node shutdown in a running cluster, even with `save` disabled."""

import os
import signal
from pathlib import Path
from typing import Any

import pytest
import redis
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range


def _node(port: int) -> Any:
    return redis.Redis(port=port, decode_responses=True)


def _has(port: int, key: str) -> bool:
    """Return whether the node is serving and has the key."""
    try:
        return bool(_node(port).get(key) == "value")
    except redis.RedisError:
        return False


@pytest.mark.extended
def test_unreplicated_data_survives_node_restarts_but_not_cluster_shutdown(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    args = ("--nodes", "1", "--replicas", "0", "--port", str(port))
    command_line.succeed("up", "--detach", *args, "--save", "")
    _node(port).set("key", "value")
    command_line.succeed("restart", str(port))
    assert _has(port, "key")
    assert "tcp-backlog is now 600" in command_line.run("up", "--tcp-backlog", "600").stderr
    assert _has(port, "key")
    before = command_line.pids()[str(port)]
    os.kill(before, signal.SIGTERM)
    wait_until(lambda: not Path(f"/proc/{before}").exists(), "the node's exit")
    wait_until(lambda: _has(port, "key"), "the node's restart")
    directory = command_line.path / "nodes" / str(port)
    wait_until(lambda: not list(directory.glob("*.rdb")), "deletion of the temporary snapshot")
    assert "the data is not saved" in command_line.run("down").stderr
    assert not list(directory.glob("*.rdb"))


def test_primary_and_replica_terminated_together_lose_nothing(command_line: CommandLine) -> None:
    port = find_free_port_range(4)
    args = ("--nodes", "2", "--replicas", "1", "--port", str(port))
    command_line.succeed("up", "--detach", *args, "--save", "")
    _node(port).set("key", "value")
    pids = [command_line.pids()[str(each)] for each in (port, port + 1)]
    for pid in pids:
        os.kill(pid, signal.SIGTERM)
    wait_until(lambda: not any(Path(f"/proc/{pid}").exists() for pid in pids), "the exit of both nodes")
    wait_until(lambda: _has(port, "key") or _has(port + 1, "key"), "the restart")


@pytest.mark.extended
@pytest.mark.parametrize(("first", "then"), [("yes", "no"), ("no", "yes")])
def test_newest_data_file_is_loaded_when_appendonly_is_toggled(
    command_line: CommandLine, first: str, then: str
) -> None:
    port = find_free_port_range(2)
    args = ("--nodes", "1", "--replicas", "0", "--port", str(port))
    command_line.succeed("up", "--detach", *args, "--appendonly", first)
    _node(port).set("key", "old")
    command_line.succeed("down")
    command_line.succeed("up", "--detach", "--appendonly", then)
    _node(port).set("key", "value")
    command_line.succeed("down")
    command_line.succeed("up", "--detach", "--appendonly", first)
    assert _has(port, "key")


def test_down_warns_that_the_next_start_loads_an_older_snapshot(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    command_line.succeed(
        "up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port), "--save", ""
    )
    _node(port).set("key", "value")
    _node(port).save()
    _node(port).set("key", "new")
    assert "UTC are not saved" in command_line.run("down").stderr
    command_line.succeed("up", "--detach")
    assert _has(port, "key")


def test_primary_that_cannot_save_switches_over_to_a_replica_that_can(command_line: CommandLine) -> None:
    port = find_free_port_range(4)
    args = ("--nodes", "2", "--replicas", "1", "--port", str(port))
    command_line.succeed("up", "--detach", *args, "--save", "3600 1000000", "--appendonly", "no")
    # A non-empty directory cannot be replaced by the dump file, so saving fails.
    (command_line.path / "nodes" / str(port) / "dump.rdb" / "something").mkdir(parents=True)
    _node(port).bgsave()

    def accepts(node_port: int) -> bool:
        try:
            return bool(_node(node_port).set("key", "value"))
        except redis.RedisError:
            return False

    wait_until(lambda: not accepts(port), "the rejection of writes after a failed save")
    wait_until(lambda: accepts(port + 1), "the replica's promotion")

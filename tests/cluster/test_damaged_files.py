"""A cluster starts although one node's files are corrupt or missing, if another node has the data."""

import shutil
from collections.abc import Callable

import pytest
import redis
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.chaos.boot import record_holder
from pycluster.chaos.signals import stop_processes

Up = Callable[..., int]


@pytest.mark.extended
def test_replica_is_promoted_if_the_primary_cannot_load_its_files(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=2, replicas=1)
    with redis.Redis(port=port) as primary:
        assert primary.set("key", "value")
        assert primary.wait(1, 0) == 1
    command_line.succeed("down")
    dump = command_line.path / "nodes" / str(port) / "dump.rdb"
    dump.write_bytes(dump.read_bytes()[:-20])
    output = command_line.succeed("up", "--detach")
    assert "1 node is serving" in output
    assert f"{port} keeps crashing" in output
    assert redis.Redis(port=port + 1).get("key") == b"value"
    assert command_line.complete_status()["state"] == "degraded"
    # Without the corrupt file, the node starts and does a full sync.
    dump.unlink()
    wait_until(lambda: command_line.status()["state"] == "ok", "the node's recovery")
    command_line.succeed("down")
    shutil.rmtree(dump.parent)
    assert "2 nodes are serving" in command_line.succeed("up", "--detach")
    assert redis.Redis(port=port + 1).get("key") == b"value"


@pytest.mark.extended
@pytest.mark.parametrize("is_repaired", [True, False])
def test_older_snapshot_does_not_replace_that_of_a_crashed_primary_that_cannot_start(
    up: Up, command_line: CommandLine, *, is_repaired: bool
) -> None:
    port = up(nodes=2, replicas=1)
    with redis.Redis(port=port) as primary, redis.Redis(port=port + 1) as replica:
        primary.set("key", "old")
        assert primary.wait(1, 0) == 1
        replica.save()
        primary.set("key", "new")
        primary.save()
    directory = command_line.directory
    records = (directory.bus_pid_file, *map(directory.node_record_file, command_line.config.nodes))
    assert stop_processes(command_line.supervisor, *filter(None, map(record_holder, records)))
    dump = command_line.path / "nodes" / str(port) / "dump.rdb"
    intact = dump.read_bytes()
    dump.write_bytes(intact[:-20])
    failed = command_line.run("up", "--detach")
    assert (failed.returncode, f"pycluster: {port} keeps crashing" in failed.stderr) == (1, True)
    if is_repaired:
        dump.write_bytes(intact)
    else:
        dump.unlink()
    command_line.succeed("up", "--detach")
    assert command_line.succeed("cli", "--raw", "GET", "key").strip() == ("new" if is_repaired else "old")

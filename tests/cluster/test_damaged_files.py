"""A cluster starts although one node's files are corrupt or missing, if another node has the data."""

import shutil
from collections.abc import Callable

import pytest
import redis
from support.command_line import CommandLine
from support.waiting import wait_until

Up = Callable[..., int]


@pytest.mark.extended
def test_replica_is_promoted_if_the_primary_cannot_load_its_files(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=2, replicas=1)
    assert redis.Redis(port=port).set("key", "value")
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

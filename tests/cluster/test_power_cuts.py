"""Power failures, simulated by copying a running cluster's directory and starting from the copy."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.crc import key_slot
from support.cluster_state import suspended_cluster
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.provisioning.ports import find_free_port_range

KEYS = 100


def node(port: int) -> Any:
    return redis.Redis(port=port, decode_responses=True)


def copy(source: Path, target: Path) -> None:
    """Copy the files that a power failure would leave now. Sockets are skipped."""

    def special_files(folder: str, names: list[str]) -> list[str]:
        return [name for name in names if not ((path := Path(folder, name)).is_dir() or path.is_file())]

    shutil.copytree(source, target, ignore=special_files, dirs_exist_ok=True)


@pytest.fixture
def recovered(tmp_path: Path) -> Iterator[CommandLine]:
    """The cluster that starts from the copy."""
    command_line = CommandLine(tmp_path / "after")
    yield command_line
    command_line.run("down")


def test_deleted_keys_are_not_resurrected_by_a_replica_that_was_offline(
    command_line: CommandLine, recovered: CommandLine, tmp_path: Path
) -> None:
    port = find_free_port_range(2)
    aof_args = ("--appendonly", "yes", "--appendfsync", "always")
    command_line.succeed("up", "--detach", "--nodes", "2", "--replicas", "1", "--port", str(port), *aof_args)
    primary, replica = node(port), node(port + 1)
    primary.mset({f"{{k}}{number}": "v" for number in range(KEYS)})
    wait_until(lambda: replica.dbsize() == KEYS, "the replica's sync")
    replica.save()
    wait_until(lambda: not replica.info("persistence")["aof_buffer_length"], "the replica's AOF flush")
    replica_dir = Path("nodes", str(port + 1))
    with suspended_cluster(command_line.path):
        copy(command_line.path / replica_dir, tmp_path / "off")
    primary.flushall()
    wait_until(lambda: not primary.info("persistence")["rdb_changes_since_last_save"], "the empty snapshot")
    wait_until(lambda: not primary.info("persistence")["aof_buffer_length"], "the primary's AOF flush")
    with suspended_cluster(command_line.path):
        copy(command_line.path, recovered.path)
    shutil.rmtree(recovered.path / replica_dir)
    copy(tmp_path / "off", recovered.path / replica_dir)
    command_line.succeed("down")
    recovered.succeed("up", "--detach")
    assert [node(each).dbsize() for each in (port, port + 1)] == [0, 0]


def test_saved_keys_survive_a_power_failure_right_after_their_migration(
    command_line: CommandLine, recovered: CommandLine
) -> None:
    port = find_free_port_range(2)
    command_line.succeed("up", "--detach", "--nodes", "2", "--replicas", "0", "--port", str(port))
    source = node(port)
    source.mset({f"{{b}}{number}": "v" for number in range(KEYS)})
    source.save()
    command_line.succeed("move-slots", str(key_slot(b"b")), "--to", str(port + 1))
    with suspended_cluster(command_line.path):
        copy(command_line.path, recovered.path)
    command_line.succeed("down")
    recovered.succeed("up", "--detach")
    assert node(port + 1).dbsize() == KEYS


def test_migration_waits_for_the_fsync_of_the_target(command_line: CommandLine) -> None:
    """Copying files cannot show a missing fsync, so this test queries the target's durable offset."""
    port = find_free_port_range(2)
    args = ("--nodes", "2", "--replicas", "0", "--port", str(port), "--appendonly", "yes")
    command_line.succeed("up", "--detach", *args)
    source, target = node(port), node(port + 1)
    target_id = target.execute_command("CLUSTER", "MYID")
    source.mset({f"{{b}}{number}": "v" for number in range(KEYS)})
    # This fsync delays the next periodic one by a second.
    target.set("a", "v")
    assert target.waitaof(1, 0, 0) == [1, 0]
    slot = key_slot(b"b")
    source.execute_command("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", target_id)
    wait_until(lambda: target.dbsize() == KEYS + 1, "the cutover")
    # WAITAOF does not block inside a transaction.
    assert target.pipeline().waitaof(1, 0, 0).execute() == [[1, 0]]
    assert target.info("persistence")["rdb_saves"] == 0

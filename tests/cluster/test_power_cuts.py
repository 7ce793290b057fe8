"""Power failures, simulated by copying a running cluster's directory and starting from the copy."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.crc import key_slot
from replication.servers import start as start_peer
from support.cluster_state import suspended_cluster
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

KEYS = 100
DATA = {f"{{b}}{number}": "v" for number in range(KEYS)}
AOF = ("--appendonly", "yes", "--save", "")
SNAPSHOTS = ("--appendonly", "no")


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
    with CommandLine(tmp_path / "after") as command_line:
        yield command_line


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
    command_line.succeed("up", "--detach", "--nodes", "2", "--replicas", "0", "--port", str(port), *SNAPSHOTS)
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


def test_migrate_waits_for_the_fsync_of_the_target(command_line: CommandLine) -> None:
    port = start(command_line, 2, 0)
    source, target, slot = node(port), node(port + 1), key_slot(b"b")
    source.mset(DATA)
    target.config_set("appendfsync", "no")
    target.set("a", "v")
    # This check comes first, because WAITAOF itself starts an fsync while a slot is open.
    assert target.pipeline().waitaof(1, 0, 0).execute() == [[0, 0]]
    target.execute_command("CLUSTER", "SETSLOT", slot, "IMPORTING", source.execute_command("CLUSTER", "MYID"))
    source.execute_command("CLUSTER", "SETSLOT", slot, "MIGRATING", target.execute_command("CLUSTER", "MYID"))
    # Only the migration can make this write durable.
    target.set("a", "v")
    source.migrate("127.0.0.1", port + 1, [*DATA], 0, 30_000)
    assert target.pipeline().waitaof(1, 0, 0).execute() == [[1, 0]]
    assert (source.dbsize(), target.dbsize()) == (0, KEYS + 1)


def start(command_line: CommandLine, nodes: int, replicas: int, *args: str) -> int:
    """Start a cluster, and return its first port."""
    port = find_free_port_range(nodes + 4)
    command_line.succeed(
        "up", "--detach", "--nodes", str(nodes), "--replicas", str(replicas), "--port", str(port), *args
    )
    return port


def cut_power(command_line: CommandLine, recovered: CommandLine) -> None:
    with suspended_cluster(command_line.path):
        copy(command_line.path, recovered.path)
    command_line.succeed("down")
    recovered.succeed("up", "--detach")


def dump_of(command_line: CommandLine, port: int) -> Path:
    return command_line.path / "nodes" / str(port) / "dump.rdb"


def follow_doctor(command_line: CommandLine, port: int, problem: str, command: str) -> None:
    """Check that `status` and `doctor` report a problem, and that the advised command resolves it."""
    assert any(problem in each["disk_problem"] for each in command_line.complete_status()["nodes"])
    advice = " ".join(command_line.run("doctor").stdout.split())
    assert problem in advice
    assert f"-p {port} {command}" in advice
    node(port).execute_command(command)
    busy = ("rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled")
    wait_until(lambda: not any(map(node(port).info().get, busy)), "the new file")
    assert not any(each["disk_problem"] for each in command_line.complete_status()["nodes"])


@pytest.mark.extended
def test_replica_with_the_only_snapshot_is_removed_only_after_the_primary_has_saved(
    command_line: CommandLine, recovered: CommandLine
) -> None:
    port = start(command_line, 1, 0, *SNAPSHOTS)
    node(port).mset(DATA)
    command_line.succeed("add-node", "--replica-of", str(port))
    wait_until(lambda: node(port + 1).info()["rdb_last_successful_save"], "the snapshot after the full sync")
    dump_of(command_line, port + 1).unlink()
    follow_doctor(command_line, port + 1, "its RDB snapshot is missing", "bgsave")
    # A directory in its place makes the snapshot fail.
    dump_of(command_line, port).mkdir()
    refused = command_line.run("remove-node", str(port + 1), "--force")
    assert refused.returncode == 1
    assert f"{port} cannot write its snapshot; free disk space" in refused.stderr
    assert dump_of(command_line, port + 1).exists()
    dump_of(command_line, port).rmdir()
    command_line.succeed("remove-node", str(port + 1), "--force")
    cut_power(command_line, recovered)
    assert node(port).dbsize() == KEYS


@pytest.mark.extended
def test_missing_append_only_file_is_reported(command_line: CommandLine, recovered: CommandLine) -> None:
    port = start(command_line, 1, 0, *AOF)
    node(port).mset(DATA)
    shutil.rmtree(dump_of(command_line, port).with_name("appendonlydir"))
    follow_doctor(command_line, port, "its append-only file is missing", "bgrewriteaof")
    cut_power(command_line, recovered)
    assert node(port).dbsize() == KEYS


def test_migrated_keys_are_on_the_disk_of_the_targets_replica(command_line: CommandLine) -> None:
    port = start(command_line, 4, 1, *SNAPSHOTS)
    node(port).set("{b}migrated", "v")
    command_line.succeed("move-slots", str(key_slot(b"b")), "--to", str(port + 1))
    assert b"{b}migrated" in dump_of(command_line, node(port + 1).info()["slave0"]["port"]).read_bytes()


@pytest.mark.extended("test_unreplicated_data_survives_node_restarts_but_not_cluster_shutdown")
def test_cluster_without_persistence_writes_no_data_files(command_line: CommandLine, tmp_path: Path) -> None:
    port = start(command_line, 1, 0, "--save", "")
    node(port).mset(DATA)
    command_line.succeed("add-node", "--replica-of", str(port))
    command_line.succeed("backup", str(tmp_path / "backup"))
    command_line.succeed("restore", str(tmp_path / "backup"), "--replace")
    assert node(port + 1).info()["rdb_saves"] == 0
    command_line.succeed("remove-node", str(port + 1), "--force")
    assert not [*command_line.path.rglob("*.rdb")]


@pytest.mark.extended
@pytest.mark.parametrize("args", [(), SNAPSHOTS], ids=["default", "snapshots"])
@pytest.mark.parametrize("command", ["restore", "import"])
def test_copied_keys_survive_a_power_failure_right_after_the_command(
    command_line: CommandLine, recovered: CommandLine, tmp_path: Path, command: str, args: tuple[str, ...]
) -> None:
    redis_port = find_free_port_range(1)
    port = start(command_line, 2, 1, "--redis-port", str(redis_port), *args)
    source = start_peer("ours", tmp_path / "source")
    try:
        source.client.mset(DATA)
        source.client.save()
        origin = (
            str(source.folder / "dump.rdb") if command == "restore" else f"redis://127.0.0.1:{source.port}"
        )
        for target in ((), ("--redis-port", str(redis_port))):
            done = command_line.run(command, origin, *target)
            assert done.returncode == 0, done.stderr
            assert "may not be on" not in done.stdout + done.stderr
        cut_power(command_line, recovered)
    finally:
        source.process.stop()
    assert [node(each).dbsize() for each in (port, redis_port)] == [KEYS, KEYS]


def test_restore_fails_if_a_replica_cannot_save(command_line: CommandLine, tmp_path: Path) -> None:
    port = start(command_line, 2, 1, *SNAPSHOTS)
    node(port).mset(DATA)
    command_line.succeed("backup", str(tmp_path / "backup"))
    dump_of(command_line, port + 1).mkdir()
    failed = command_line.run("restore", str(tmp_path / "backup"), "--replace")
    assert failed.returncode == 1
    assert f"not on disk: 127.0.0.1:{port + 1} cannot write its snapshot" in failed.stderr
    dump_of(command_line, port + 1).rmdir()
    command_line.succeed("restore", str(tmp_path / "backup"), "--missing")
    assert dump_of(command_line, port + 1).is_file()


@pytest.mark.extended
def test_keys_of_migrated_slots_in_an_old_snapshot_cause_no_eviction(
    command_line: CommandLine, recovered: CommandLine
) -> None:
    port = find_free_port_range(2)
    options = ("--nodes", "2", "--replicas", "0", "--maxmemory-policy", "allkeys-lru", *SNAPSHOTS)
    command_line.succeed("up", "--detach", "--port", str(port), *options)
    source, value = node(port), "v" * 100_000
    assert max(key_slot(b"b"), key_slot(b"c")) < 8192
    for tag in "bc":
        source.mset({f"{{{tag}}}{number}": value for number in range(KEYS)})
    source.save()
    command_line.succeed("move-slots", str(key_slot(b"c")), "--to", str(port + 1))
    with suspended_cluster(command_line.path):
        copy(command_line.path, recovered.path)
    command_line.succeed("down")
    # The limit is enough for the keys of one slot, but not for the snapshot.
    recovered.succeed("up", "--detach", "--maxmemory", "16mb")
    wait_until(lambda: node(port).info("memory")["used_memory"] < 16 << 20, "the deletion of the moved keys")
    assert [node(each).dbsize() for each in (port, port + 1)] == [KEYS, KEYS]

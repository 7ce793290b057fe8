"""Restore edge cases: full caches, and data or users that come from other servers."""

import random
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import pytest
import redis
from differential.server import oracle_binary
from support.command_line import COMMAND_TIMEOUT_S
from support.every_type import assert_equal, fill
from support.forked_commands import run_command
from support.module_dumps import REFUSED_VALUE, SKIPPED_INDEXES, dump_with_index, dump_with_time_series
from support.programs import require_program
from support.real_server import server
from support.redis88 import redis_88_program

from pycluster.cluster.slots import key_slot
from pycluster.supervisor.confirmation import Impact
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.backup.reader import open_backup
from pycluster.transfer.backup.restore_plan import RestorePlan
from pycluster.transfer.backup.restore_run import RestoreRun
from pycluster.transfer.backup.targets import resolve_targets

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=1, replicas=0, plain_port=0, settings={"enable-debug-command": "yes"}) as cluster:
        yield cluster


@pytest.fixture
def slots(cluster: LocalCluster) -> Iterator[Any]:
    with redis.Redis(*cluster.address) as client:
        yield client
        client.config_set("maxmemory", 0, "maxmemory-policy", "noeviction")
        client.flushall()


@pytest.fixture
def plain(cluster: LocalCluster) -> Iterator[Any]:
    with redis.Redis.from_url(cluster.plain_url) as client:
        yield client
        client.flushall()


def run(*args: object, status: int = 0) -> Any:
    done = run_command([str(arg) for arg in args], timeout_s=COMMAND_TIMEOUT_S)
    assert done.returncode == status, done.stdout + done.stderr
    return done


def test_undersized_target_evicts_with_a_warning_or_fails_in_isolation(
    cluster: LocalCluster, slots: Any, plain: Any, tmp_path: Path
) -> None:
    for number in range(300):
        slots.set(f"page:{number}", bytes(50_000))
    plain.set("order", "paid")
    run("backup", tmp_path / "backup", "--dir", cluster.directory)
    restore = ("restore", tmp_path / "backup", "--dir", cluster.directory)
    slots.config_set("repl-backlog-size", "64kb", "maxmemory", "8mb")

    def flush() -> None:
        slots.flushall()
        plain.flushall()

    flush()
    slots.set("own", "value")
    for options, status in ((("--missing",), 1), (("--replace",), 2), (("--missing", "--match", "*"), 2)):
        assert "slots: the target is too small" in run(*restore, *options, status=status).stderr
        assert (slots.keys(), plain.keys()) == ([b"own"], [])
    assert "10 keys restored" in run(*restore, "--replace", "--match", "page:?").stdout
    # The size of the keys that `--replace` overwrites is unknown, so only the restore shows the shortage.
    for number in range(300):
        slots.set(f"page:{number}", "small")
    slots.config_set("maxmemory-policy", "volatile-lru")
    slots.set("session", "value", ex=3_600)
    failure = run(*restore, "--replace", status=1).stderr
    assert "slots: the cluster is out of memory" in failure
    assert "it evicted 1 key during the restore" in failure
    assert plain.get("order") == b"paid"
    flush()
    slots.config_set("maxmemory-policy", "allkeys-lru")
    assert "warning: slots: the target will evict keys" in run(*restore, "--dry-run").stderr
    assert "warning: slots: the target reached its maxmemory" in run(*restore).stderr
    assert slots.dbsize() > 0
    assert plain.get("order") == b"paid"


def test_matching_key_that_does_not_fit_is_not_reported_as_unmatched(
    cluster: LocalCluster, slots: Any, plain: Any, tmp_path: Path
) -> None:
    slots.set("large", random.Random(1).randbytes(12_000_000))
    plain.set("order", "paid")
    run("backup", tmp_path / "backup", "--dir", cluster.directory)
    slots.set("large", "small")
    slots.config_set("maxmemory", "8mb")
    options = ("--match", "large", "--replace", "--yes")
    done = run("restore", tmp_path / "backup", "--dir", cluster.directory, *options, status=1)
    assert "out of memory" in done.stderr
    assert "no key in the backup matches" not in done.stdout


def test_replacing_a_large_key_without_free_memory_only_warns(
    cluster: LocalCluster, slots: Any, tmp_path: Path
) -> None:
    slots.mset({f"{{small}}{number}": number for number in range(1_000)})
    slots.set("large", random.Random(1).randbytes(12_000_000))
    run("backup", tmp_path / "backup", "--dir", cluster.directory)
    slots.config_set("maxmemory", "18mb")
    restore = ("restore", tmp_path / "backup", "--dir", cluster.directory, "--match", "large", "--replace")
    assert run(*restore, "--dry-run").stderr == (
        "warning: slots: replacing the largest key may fail with OOM; "
        "if it does, delete it or raise maxmemory\n"
    )
    slots.config_set("maxmemory", 0)
    slots.delete("large")
    slots.set("other", bytes(12_000_000))
    slots.config_set("maxmemory", "18mb")
    assert "the target is too small" in run(*restore, "--dry-run").stderr


def test_deleted_and_changed_users_are_named_before_anything_changes(
    cluster: LocalCluster, slots: Any, tmp_path: Path
) -> None:
    for name in ("deleted", "disabled"):
        slots.execute_command("ACL", "SETUSER", name, "on", ">password")
    slots.set("key", "old")
    run("backup", tmp_path / "backup", "--dir", cluster.directory)
    slots.acl_deluser("deleted")
    slots.execute_command("ACL", "SETUSER", "disabled", "off")
    slots.set("key", "new")
    impacts: list[Impact] = []

    def decline(impact: Impact) -> None:
        impacts.append(impact)
        raise click.Abort

    with open_backup(str(tmp_path / "backup"), sys.stdin.buffer) as backup:
        targets = resolve_targets(cluster.directory, backup.manifest.data, None)
        plan = RestorePlan(targets=targets, replace=True, users=True)
        with pytest.raises(click.Abort):
            RestoreRun(backup, plan, print, lambda _done, _total: None, decline).run()
    [[created, reset]] = [each.risks for each in impacts]
    assert created.endswith("even if they were deleted after the backup: deleted")
    assert reset.endswith("to the backup's: disabled")
    restore = ("restore", tmp_path / "backup", "--dir", cluster.directory, "--replace", "--users")
    warnings = f"warning: {created}\nwarning: {reset}\n"
    assert warnings in run(*restore, "--dry-run").stderr
    assert (slots.get("key"), slots.acl_getuser("deleted")) == (b"new", None)
    assert warnings in run(*restore).stderr
    for name in ("deleted", "disabled"):
        run("acl", "delete", name, "--dir", cluster.directory)


def test_no_target_changes_if_another_rejects_writes(
    cluster: LocalCluster, slots: Any, plain: Any, tmp_path: Path
) -> None:
    slots.set("page", "old")
    plain.set("order", "paid")
    run("backup", tmp_path / "backup", "--dir", cluster.directory)
    slots.set("page", "new")
    plain.config_set("min-replicas-to-write", 1)
    try:
        refused = run("restore", tmp_path / "backup", "--dir", cluster.directory, "--replace", status=1)
    finally:
        plain.config_set("min-replicas-to-write", 0)
    assert "does not accept writes" in refused.stderr
    assert slots.get("page") == b"new"


def test_restore_of_lost_slots_revives_nothing_else(
    cluster: LocalCluster, slots: Any, plain: Any, tmp_path: Path
) -> None:
    slots.mset({"{lost}a": "old", "{lost}b": "old"})
    slots.set("deleted", "old")
    slots.execute_command("ACL", "SETUSER", "revoked", "on", ">password")
    slots.function_load("#!lua name=deleted\nredis.register_function('f', function() end)")
    plain.set("order", "paid")
    run("backup", tmp_path / "backup", "--dir", cluster.directory)
    slots.flushall()
    plain.flushall()
    slots.acl_deluser("revoked")
    slots.function_flush()
    slots.set("{lost}b", "new")
    restore = ("restore", tmp_path / "backup", "--dir", cluster.directory, "--lost-slots", key_slot(b"lost"))
    assert "has no data set 1" in run(*restore, "--lost-port", 1, status=2).stderr
    run(*restore)
    assert {key: slots.get(key) for key in slots.scan_iter()} == {b"{lost}a": b"old", b"{lost}b": b"new"}
    assert (plain.dbsize(), slots.acl_getuser("revoked"), slots.function_list()) == (0, None, [])


def test_keys_that_expired_since_the_backup_need_no_memory(
    cluster: LocalCluster, slots: Any, tmp_path: Path
) -> None:
    slots.set("order", "paid")
    # With active expiry off, the snapshot contains the key however late it is taken.
    slots.execute_command("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    slots.set("page", bytes(20_000_000), px=1)
    run("backup", tmp_path / "backup", "--dir", cluster.directory)
    slots.flushall()
    slots.config_set("repl-backlog-size", "64kb", "maxmemory", "8mb")
    assert "1 has expired" in run("restore", tmp_path / "backup", "--dir", cluster.directory).stdout
    assert slots.keys() == [b"order"]


def address(client: Any) -> str:
    return f"127.0.0.1:{client.connection_pool.connection_kwargs['port']}"


def test_rules_for_unknown_commands_are_skipped(cluster: LocalCluster, slots: Any, tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    with server(str(redis_88_program()), tmp_path) as source:
        rules = ("on", ">secret", "~a*", "+get", "+trimslots", "+@array", "(~b* +set -arget)")
        source.execute_command("ACL", "SETUSER", "ada", *rules)
        source.execute_command("ACL", "SETUSER", "bob", "on", "+@all", "-@array")
        run("backup", backup, "--from", address(source))

    def check_ada(target: Any) -> None:
        port = target.connection_pool.connection_kwargs["port"]
        with redis.Redis(port=port, username="ada", password="secret") as ada:
            assert (ada.get("a"), ada.set("b", 1)) == (None, True)
            with pytest.raises(redis.exceptions.NoPermissionError):
                ada.set("a", 1)

    warning = "warning: user ada: skipped rules for unknown commands: "
    assert warning in run("restore", backup, "--dir", cluster.directory, "--dry-run").stderr
    assert slots.acl_users() == ["default"]
    assert warning in run("restore", backup, "--dir", cluster.directory).stderr
    assert slots.acl_users() == ["ada", "bob", "default"]
    check_ada(slots)
    run("doctor", "--dir", cluster.directory)
    with server(require_program("redis-server"), tmp_path) as older:
        # Skipping the denied category could give bob more permissions than he had on the source.
        failed = run("restore", backup, "--to", address(older), "--users", status=1)
        assert "user bob cannot be restored" in failed.stderr
        assert older.acl_users() == ["ada", "default"]
        check_ada(older)


def test_hash_field_expiry_survives_a_backup_of_valkey(
    cluster: LocalCluster, slots: Any, tmp_path: Path
) -> None:
    with server(str(oracle_binary()), tmp_path) as source:
        source.hset("session", mapping={"token": 1, "name": 2})
        source.hexpire("session", 3_600, "token")
        expiries = source.hpexpiretime("session", "token", "name")
        run("backup", tmp_path / "backup", "--from", address(source))
    run("restore", tmp_path / "backup", "--dir", cluster.directory)
    assert slots.hpexpiretime("session", "token", "name") == expiries


def test_bare_rdb_file_is_restored(cluster: LocalCluster, plain: Any, tmp_path: Path) -> None:
    with server(require_program("redis-server"), tmp_path) as source:
        fill(source)
        # The comment makes Redis compress the code.
        source.function_load(
            f"#!lua name=one\nredis.register_function('one', function() return 1 end) --{'x' * 200}"
        )
        source.save()
        port = plain.connection_pool.connection_kwargs["port"]
        run("restore", tmp_path / "dump.rdb", "--dir", cluster.directory, "--plain-port", port)
        assert plain.fcall("one", 0) == 1
        assert_equal(source, plain)


def test_restore_reports_module_data(cluster: LocalCluster, slots: Any, tmp_path: Path) -> None:
    dump = tmp_path / "dump.rdb"
    dump.write_bytes(dump_with_time_series())
    assert REFUSED_VALUE in run("restore", dump, "--dir", cluster.directory, status=1).stderr
    dump.write_bytes(dump_with_index())
    assert run("restore", dump, "--dir", cluster.directory).stderr.count(f"warning: {SKIPPED_INDEXES}") == 1
    assert slots.get("k") == b"v"

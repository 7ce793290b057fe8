"""`pycluster backup` and `pycluster restore` between different cluster topologies, under write load."""

import json
import os
import random
import signal
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import cast

import pytest
import redis
from support.backups import address, run, succeed
from support.command_line import COMMAND_TIMEOUT_S, CommandLine
from support.every_type import assert_equal, fill, values_of
from support.forked_commands import ForkedCommand
from support.ports import free_port
from support.programs import require_program
from support.real_server import server
from support.tiers import LOAD_PAUSE_S
from support.waiting import wait_until

from pycluster.runtime.parsing.key_patterns import compile_matcher
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.backup.reader import Backup, open_backup
from pycluster.transfer.backup.restore_plan import RestorePlan
from pycluster.transfer.backup.restore_run import RestoreRun
from pycluster.transfer.endpoints import cluster_endpoint

LIBRARY = "#!lua name=greetings\nredis.register_function('greet', function() return 'hello' end)"
COUNTERS = 40


@pytest.fixture(scope="module")
def source() -> Iterator[LocalCluster]:
    """Three primaries with replicas and a plain port, populated with keys, functions and users."""
    users = "ada on >secret ~a* +get"
    with LocalCluster(nodes=6, replicas=1, plain_port=0, settings={"user": users}) as cluster:
        with redis.RedisCluster(*cluster.address) as client:
            fill(client)
            client.function_load(LIBRARY)
        for database in (0, 3):
            with redis.Redis.from_url(f"{cluster.plain_url[:-1]}{database}") as client:
                client.set("database", database, px=3_600_000)
        yield cluster


@pytest.fixture(scope="module")
def backup(source: LocalCluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A backup of `source`, taken under write load."""
    folder = tmp_path_factory.mktemp("backups") / "today"
    with BackgroundWriter(source) as writer:
        before = writer.counters()
        succeed("backup", str(folder), "--dir", str(source.directory))
        after = writer.counters()
    (folder.parent / "counters.json").write_text(json.dumps([before, after]))
    return folder


class BackgroundWriter:
    """A context manager that writes increasing values to counter keys from a background thread."""

    def __init__(self, cluster: LocalCluster, prefix: str = "counter") -> None:
        self._client = redis.RedisCluster(*cluster.address)
        self._prefix = prefix
        self._done = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self.write_count = 0

    def _write(self) -> None:
        while not self._done.wait(LOAD_PAUSE_S):
            self.write_count += 1
            self._client.set(f"{self._prefix}:{self.write_count % COUNTERS}", self.write_count)

    def counters(self) -> list[int]:
        return [int(self._client.get(f"{self._prefix}:{number}") or 0) for number in range(COUNTERS)]

    def __enter__(self) -> BackgroundWriter:
        self._thread.start()
        wait_until(lambda: self.write_count > COUNTERS, "the first writes")
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._done.set()
        self._thread.join(COMMAND_TIMEOUT_S)
        assert not self._thread.is_alive()
        self._client.close()


@pytest.mark.parametrize(
    "nodes", [3, pytest.param(10, marks=pytest.mark.extended("the same test with 3 nodes"))]
)
def test_backup_restores_into_a_different_node_count_under_write_load(
    source: LocalCluster, backup: Path, nodes: int
) -> None:
    with LocalCluster(nodes=nodes, replicas=0, plain_port=0) as cluster:
        port = cluster.plain_url.rpartition(":")[2].removesuffix("/0")
        target_args = ("--dir", str(cluster.directory))
        with BackgroundWriter(cluster, "new") as writer:
            # The writer starts before the restore, and its keys are newer than the backup.
            done = run("restore", str(backup), *target_args, "--only", "slots", "--missing", "--users")
            assert (done.returncode, "has changed" in done.stderr) == (0, False), done.stderr
            output = done.stdout
            assert "function libraries restored: greetings" in output
            assert "users restored: ada" in output
            succeed(
                "restore", str(backup), *target_args, "--only", plain_port_of(source), "--plain-port", port
            )
            last = writer.counters()
        with redis.RedisCluster(*source.address) as old, redis.RedisCluster(*cluster.address) as new:
            keys = {key for key in old.scan_iter(count=1_000) if not key.startswith(b"counter:")}
            found = set(new.scan_iter(count=1_000))
            assert {key for key in found if not key.startswith((b"counter:", b"new:"))} == keys
            assert values_of(new, keys) == values_of(old, keys)
            before, after = json.loads((backup.parent / "counters.json").read_text())
            for number in range(COUNTERS):
                # The backup contains every write from before it started, and none from after it finished.
                assert before[number] <= int(new.get(f"counter:{number}")) <= after[number]
                assert int(new.get(f"new:{number}")) >= last[number]
            assert new.fcall("greet", 0) == b"hello"
        with (
            redis.Redis(port=cluster.address[1], username="ada", password="secret") as ada,
            pytest.raises(redis.exceptions.NoPermissionError),
        ):
            ada.set("any", 1)
        for database in (0, 3):
            with redis.Redis(port=int(port), db=database) as client:
                assert client.get("database") == str(database).encode()
                assert 0 < client.pttl("database") <= 3_600_000


def plain_port_of(cluster: LocalCluster) -> str:
    return cluster.plain_url.rpartition(":")[2].removesuffix("/0")


def test_standalone_server_is_backed_up_and_restored_by_pattern(tmp_path: Path) -> None:
    (tmp_path / "old").mkdir()
    (tmp_path / "new").mkdir()
    with (
        server(require_program("redis-server"), tmp_path / "old", password="theirs") as old,
        server(require_program("redis-server"), tmp_path / "new") as new,
    ):
        fill(old)
        old.execute_command("SELECT", 0)
        archive = tmp_path / "backup.zip"
        command = ForkedCommand(
            ["backup", "-", "--from", f"redis://:theirs@{address(old)}"],
            (archive, tmp_path / "messages"),
            cwd=tmp_path,
        )
        assert command.wait(COMMAND_TIMEOUT_S) == 0, (tmp_path / "messages").read_text()
        assert f"wrote {old.dbsize()} keys in " in (tmp_path / "messages").read_text()
        assert f'"source": "redis://{address(old)}"'.encode() in archive.read_bytes()
        assert b"theirs" not in archive.read_bytes()
        target_args = (str(archive), "--to", address(new))
        assert "keys would be restored" in succeed("restore", *target_args, "--dry-run")
        assert new.dbsize() == 0
        succeed("restore", *target_args, "--match", "[hz]*")
        assert sorted(new.keys()) == sorted(old.keys("[hz]*"))
        new.flushall()
        succeed("restore", *target_args, "--match", "h*", "--match", "z*")
        assert sorted(new.keys()) == sorted(old.keys("[hz]*"))
        refused = run("restore", *target_args)
        assert refused.returncode == 2
        assert "use --missing" in refused.stderr
        new.delete("hash:3")
        new.set("hash:600", "newer")
        succeed("restore", *target_args, "--missing")
        assert new.get("hash:600") == b"newer"
        succeed("restore", *target_args, "--replace")
        assert_equal(old, new)


def test_errors_do_not_leak_url_passwords(backup: Path, tmp_path: Path) -> None:
    server_url, folder = f"redis://ada:hunter2@127.0.0.1:{free_port()}", str(tmp_path / "backup")
    for args in (
        ("restore", str(backup), "--to", server_url),
        ("restore", server_url),
        ("backup", server_url),
        ("backup", folder, server_url),
        ("backup", folder, "--from", "redis://ada:hunter2"),
        ("backup", folder, "--from", "redis://127.0.0.1:1?password=hunter2"),
        ("import", "redis://127.0.0.1:1/0&password=hunter2"),
    ):
        done = run(*args)
        assert (done.returncode, "hunter2" in done.stdout + done.stderr) == (2, False), done


@pytest.mark.extended
def test_restore_into_undersized_cluster_fails_and_reports_partial_changes(backup: Path) -> None:
    with LocalCluster(nodes=1, replicas=0, maxmemory="3mb") as cluster:
        small = run("restore", str(backup), "--dir", str(cluster.directory), "--only", "slots")
        assert small.returncode == 1
        assert "the target is too small" in small.stderr
        assert "nothing was restored" in small.stderr
        with redis.RedisCluster(*cluster.address) as client:
            assert client.dbsize() == 0
            # With --replace, --yes overrides the estimate. A write then fails.
            options = ("--only", "slots", "--replace", "--yes")
            full = run("restore", str(backup), "--dir", str(cluster.directory), *options)
            assert full.returncode == 1
            assert "the cluster is out of memory" in full.stderr
            assert f"{client.dbsize()} keys were restored and remain" in full.stderr
            assert client.get("nothing") is None
            client.config_set("maxmemory", "40mb")
            client.config_set("maxmemory-policy", "allkeys-lru")
            client.mset_nonatomic({f"own:{number}": "x" * 10_000 for number in range(4_000)})
            args = ("restore", str(backup), "--dir", str(cluster.directory), "--only", "slots", "--replace")
            evicted = client.info("stats")["evicted_keys"]
            evicting = run(*args)
            assert "warning: the target will evict keys" in evicting.stderr
            assert (evicting.returncode, "with --yes" in evicting.stderr) == (2, True), evicting
            assert client.info("stats")["evicted_keys"] == evicted
            accepted = run(*args, "--yes")
            assert (accepted.returncode, "maxmemory and evicted" in accepted.stderr) == (0, True), accepted


class NodeKillingBackup:
    """A `Backup` wrapper that kills the target's only node after the first dump file has been read."""

    def __init__(self, backup: Backup, cluster: LocalCluster) -> None:
        self._backup, self._cluster, self._has_killed = backup, cluster, False
        self.manifest, self.warnings = backup.manifest, backup.warnings
        self.search_definitions = backup.search_definitions

    records = Backup.records

    def chunks(self, name: str) -> Iterator[bytes]:
        yield from self._backup.chunks(name)
        if not self._has_killed:
            self._has_killed = True
            with redis.RedisCluster(*self._cluster.address) as client:
                wait_until(client.dbsize, "the first keys")
            pid = self._cluster.status().nodes[0].pid
            assert pid is not None
            os.kill(pid, signal.SIGKILL)


@pytest.mark.extended
def test_keys_lost_in_a_node_crash_during_restore_are_restored_again(tmp_path: Path) -> None:
    with LocalCluster(nodes=1, replicas=0) as cluster:
        with redis.RedisCluster(*cluster.address) as client:
            client.mset_nonatomic({f"key:{number}": number for number in range(5_000)})
            client.function_load(LIBRARY)
            succeed("backup", str(tmp_path / "backup"), "--dir", str(cluster.directory))
            client.flushall()
            client.function_flush()
        with open_backup(str(tmp_path / "backup"), sys.stdin.buffer) as backup:
            killing_backup = cast("Backup", NodeKillingBackup(backup, cluster))
            targets = [(backup.manifest.data[0], cluster_endpoint(cluster.directory))]
            lines: list[str] = []
            run = RestoreRun(
                killing_backup,
                RestorePlan(targets=targets),
                lines.append,
                lambda _done, _total: None,
                lambda impact: pytest.fail(impact.refusal),
            )
            run.run()
        assert any("keys were restored again" in line for line in lines)
        with redis.RedisCluster(*cluster.address) as client:
            assert client.dbsize() == 5_000
            assert client.fcall("greet", 0) == b"hello"


def test_restore_skips_users_if_any_target_keyspace_has_data(tmp_path: Path) -> None:
    (tmp_path / "server").mkdir()
    with (
        server(require_program("redis-server"), tmp_path / "server", password="theirs") as old,
        LocalCluster(nodes=1, replicas=0, plain_port=0) as cluster,
    ):
        old.set("new", 1)
        succeed("backup", str(tmp_path / "backup"), "--from", f"redis://:theirs@{address(old)}")
        target_args = ("restore", str(tmp_path / "backup"), "--dir", str(cluster.directory))
        with (
            redis.RedisCluster(*cluster.address) as slots,
            redis.Redis.from_url(cluster.plain_url) as plain,
        ):
            plain.set("old", 1)
            assert "the target has keys (--users restores them): default" in succeed(*target_args)
            assert slots.get("new") == b"1"
            plain.flushall()
            slots.flushall()
            output = succeed(*target_args, "--plain-port", plain_port_of(cluster))
            assert "without a password (--users restores them): default" in output
            with redis.Redis.from_url(cluster.plain_url) as new_client:
                assert new_client.get("new") == b"1"


@pytest.mark.extended
def test_restore_to_older_server_skips_only_unsupported_keys(tmp_path: Path) -> None:
    (tmp_path / "server").mkdir()
    with (
        LocalCluster(nodes=1, replicas=0) as cluster,
        redis.RedisCluster(*cluster.address) as old,
        # Redis 7.0, which does not support hash field expiry.
        server(require_program("redis-server"), tmp_path / "server") as new,
    ):
        fill(old)
        old.hset("young", "field", 1)
        old.execute_command("HPEXPIRE", "young", 3_600_000, "FIELDS", 1, "field")
        succeed("backup", str(tmp_path / "backup"), "--dir", str(cluster.directory))
        done = run("restore", str(tmp_path / "backup"), "--to", address(new))
        assert done.returncode == 1
        assert "were not restored: b'young' (ERR " in done.stderr
        keys = set(new.keys())
        assert keys == set(old.keys()) - {b"young"}
        assert values_of(new, keys) == values_of(old, keys)


def test_backup_reports_a_full_disk(source: LocalCluster) -> None:
    full = Path("/dev/full")
    messages = source.directory / "messages"
    command = ForkedCommand(
        ["backup", "-", "--dir", str(source.directory)], (full, messages), cwd=source.directory
    )
    assert command.wait(COMMAND_TIMEOUT_S) == 1
    expected = "pycluster: backup failed: cannot write to standard output: No space left on device\n"
    assert messages.read_text() == expected


def test_match_patterns_agree_with_the_keys_command(source: LocalCluster) -> None:
    rng = random.Random(7)
    alphabet = "ab-]^[*?\\"
    with redis.Redis.from_url(source.plain_url) as client:
        keys = {"".join(rng.choices(alphabet, k=rng.randrange(1, 5))) for _ in range(300)}
        client.mset(dict.fromkeys(keys, 1))
        patterns = ["".join(rng.choices(alphabet, k=rng.randrange(1, 7))).encode() for _ in range(1_000)]
        pipeline = client.pipeline(transaction=False)
        for pattern in patterns:
            pipeline.keys(pattern)
        all_keys = {key.encode() for key in keys} | {b"database"}
        for pattern, found in zip(patterns, pipeline.execute(), strict=True):
            matches = compile_matcher(pattern)
            assert {key for key in all_keys if matches(key)} == set(found), pattern
        client.delete(*keys)


@pytest.mark.extended
def test_url_option_sets_the_ca_certificate_for_a_tls_cluster(
    command_line: CommandLine, tmp_path: Path
) -> None:
    port = free_port()
    command_line.succeed("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port), "--tls")
    folder, url = str(tmp_path / "backup"), f"rediss://127.0.0.1:{port}"
    with redis.Redis(port=port) as client:
        client.set("key", 1)
        refused = run("backup", folder, "--from", url)
        assert (refused.returncode, "?ssl_ca_certs=FILE (after `up --tls`" in refused.stderr) == (1, True)
        url += f"?ssl_ca_certs={command_line.path}/tls/ca.crt"
        assert "wrote 1 key in" in succeed("backup", folder, "--from", url)
        client.delete("key")
        succeed("restore", folder, "--to", url)
        assert client.get("key") == b"1"

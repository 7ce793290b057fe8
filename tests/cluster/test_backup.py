"""`pycluster backup` and `pycluster restore` between different cluster topologies, under write load."""

import json
import os
import random
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, cast

import pytest
import redis
from replication.proxy import Proxy
from support.command_line import COMMAND_TIMEOUT_S, CommandLine
from support.every_type import assert_equal, fill, values_of
from support.forked_commands import ForkedCommand, run_command
from support.ports import free_port
from support.programs import require_program
from support.real_server import server
from support.tiers import LOAD_PAUSE_S
from support.waiting import wait_until

from pycluster.client import Address
from pycluster.client.options import ClientOptions
from pycluster.node._engine import check_rdb
from pycluster.runtime.parsing.key_patterns import compile_matcher
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.backup.reader import Backup, open_backup
from pycluster.transfer.backup.restore_plan import RestorePlan
from pycluster.transfer.backup.restore_run import RestoreRun
from pycluster.transfer.backup.snapshot_link import SnapshotLink
from pycluster.transfer.backup.snapshotter import Snapshotter
from pycluster.transfer.backup.source_client import SourceClient
from pycluster.transfer.backup.writer import DirectoryWriter
from pycluster.transfer.endpoints import Endpoint, cluster_endpoint, current_primaries
from pycluster.transfer.errors import SourceError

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

    def __enter__(self) -> "BackgroundWriter":
        self._thread.start()
        wait_until(lambda: self.write_count > COUNTERS, "the first writes")
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._done.set()
        self._thread.join(COMMAND_TIMEOUT_S)
        assert not self._thread.is_alive()
        self._client.close()


def run(*args: str) -> Any:
    return run_command(args, timeout_s=COMMAND_TIMEOUT_S)


def succeed(*args: str) -> str:
    done = run(*args)
    assert done.returncode == 0, done.stderr + done.stdout
    return str(done.stdout)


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
            done = run("restore", str(backup), *target_args, "--only", "slots", "--missing")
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


def address(client: Any) -> str:
    return f"127.0.0.1:{client.connection_pool.connection_kwargs['port']}"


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
            evicting = run(*args)
            assert "warning: the target will evict keys" in evicting.stderr
            assert (evicting.returncode, "evicted keys during the restore" in evicting.stderr) == (1, True), (
                evicting
            )
            client.flushall()
            client.mset_nonatomic({f"own:{number}": "x" * 10_000 for number in range(4_000)})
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
            assert "users" not in succeed(*target_args)
            assert slots.get("new") == b"1"
            plain.flushall()
            assert "users" not in succeed(*target_args, "--plain-port", plain_port_of(cluster))
            with redis.Redis.from_url(cluster.plain_url) as new_client:
                assert new_client.get("new") == b"1"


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


def test_backup_counts_keys_of_a_migrating_slot_once(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    mode = ("--cluster-enabled", "yes")
    with (
        server(require_program("redis-server"), tmp_path / "a", *mode) as old,
        server(require_program("redis-server"), tmp_path / "b", *mode) as new,
    ):
        ports = [client.connection_pool.connection_kwargs["port"] for client in (old, new)]
        old.execute_command("CLUSTER ADDSLOTSRANGE", 0, 8191)
        new.execute_command("CLUSTER ADDSLOTSRANGE", 8192, 16383)
        bus_port = new.config_get("cluster-port")["cluster-port"]
        old.execute_command("CLUSTER MEET", "127.0.0.1", ports[1], bus_port)
        for client in (old, new):
            wait_until(partial(_is_cluster_ok, client), "slots")
        # Both keys are in slot 5061.
        old.mset({"{bar}1": 1, "{bar}2": 2})
        old_id = old.execute_command("CLUSTER MYID").decode()
        new.execute_command("CLUSTER SETSLOT", 5061, "IMPORTING", old_id)
        with new.client() as connection:
            connection.execute_command("ASKING")
            connection.execute_command("SET", "{bar}1", 1)
        assert new.dbsize() == 1
        assert "wrote 2 keys" in succeed("backup", str(tmp_path / "backup"), "--from", address(old))


def test_backup_reconnects_after_a_disconnect_mid_transfer(tmp_path: Path) -> None:
    with server(require_program("redis-server"), tmp_path) as source, Proxy() as proxy:
        source.set("large", "x" * 3_000_000)
        source.config_set("rdbcompression", "no")
        proxy.target = source.connection_pool.connection_kwargs["port"]
        proxy.cut_after(1_000_000)
        succeed("backup", str(tmp_path / "backup"), "--from", f"127.0.0.1:{proxy.port}")
        assert proxy.bytes_to_client > 3_000_000
        assert check_rdb(tmp_path / "backup" / "server.rdb")["types"]["string"] == 1


def test_backup_continues_from_the_new_primary_after_its_source_is_removed(
    up: Callable[..., int], command_line: CommandLine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    port = up(nodes=2, replicas=1)
    redis.Redis(port=port).set("key", "value")
    endpoint: Endpoint = [("127.0.0.1", port)], {}
    copy_to = SnapshotLink.copy_to

    def remove_primary(*_args: object) -> None:
        monkeypatch.setattr(SnapshotLink, "copy_to", copy_to)
        redis.Redis(port=port + 1).execute_command("CLUSTER FAILOVER")
        wait_until(lambda: current_primaries(command_line.path, 0) != endpoint[0], "the switchover")
        wait_until(lambda: command_line.status()["state"] == "ok", "the new roles")
        command_line.succeed("remove-node", str(port), "--force")
        raise SourceError("the server closed the connection")

    monkeypatch.setattr(SnapshotLink, "copy_to", remove_primary)
    with (
        SourceClient(endpoint) as by_url,
        SourceClient(endpoint, partial(current_primaries, command_line.path, 0)) as by_map,
        DirectoryWriter(tmp_path / "backup") as writer,
    ):
        snapshotter = Snapshotter(writer, lambda _done, _total: None)
        assert [snapshotter.take_snapshots(each).keys for each in (by_url, by_map)] == [1, 1]


def test_keepalives_do_not_reset_a_snapshot_that_is_read_slowly() -> None:
    with LocalCluster(nodes=1, replicas=0) as cluster, redis.Redis(*cluster.address) as client:
        client.set("large", random.Random(0).randbytes(20_000_000))
        with SnapshotLink(Address(*cluster.address), ClientOptions()) as link:

            def write_slowly(_chunk: memoryview) -> None:
                # The round trip lets the server fill the socket buffers, and finally close its socket.
                client.ping()
                link.keep_alive()

            link.begin()
            assert link.copy_to(write_slowly) == 1


def test_interrupted_backup_leaves_no_files(tmp_path: Path) -> None:
    (tmp_path / "server").mkdir()
    (tmp_path / "backups").mkdir()
    # The delay makes the source wait for more replicas before it sends the snapshot.
    options = ("--repl-diskless-sync-delay", "3600")
    with server(require_program("redis-server"), tmp_path / "server", *options) as source:
        folder = tmp_path / "backups" / "today"
        messages = tmp_path / "messages"
        command = ForkedCommand(
            ["backup", str(folder), "--from", address(source)], (messages, messages), cwd=tmp_path
        )
        wait_until(lambda: "slave0" in source.info("replication"), "the sync request")
        assert [path.name for path in folder.parent.iterdir()] == ["today.partial"]
        command.send_signal(signal.SIGINT)
        assert command.wait(COMMAND_TIMEOUT_S) == 130
        assert messages.read_text().strip() == "interrupted: no backup was created"
        assert list(folder.parent.iterdir()) == []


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


def test_restore_settings_applies_cache_size_and_per_port_settings(command_line: CommandLine) -> None:
    port = free_port()
    topology_args = ("--nodes", "1", "--replicas", "0", "--port", str(free_port()))
    command_line.succeed(
        "up", "--detach", *topology_args, "--cache", "64mb", "--plain-port", f"{port},maxmemory=20mb"
    )
    folder = str(command_line.path.with_name("backup"))
    command_line.succeed("backup", folder)
    command_line.succeed("up", "--maxmemory", "80mb", "--plain-port", f"{port},maxmemory=30mb")
    output = command_line.succeed("restore", folder)
    assert f"the cluster keeps its own --cache and maxmemory of port {port}" in output
    before = command_line.config
    dry = command_line.succeed("restore", folder, "--settings", "--dry-run")
    assert f"port {port}: maxmemory would be 20mb (currently 30mb)\n" in dry
    assert command_line.config == before
    command_line.succeed("restore", folder, "--settings")
    config = json.loads((command_line.path / "cluster.json").read_text())
    assert config["cache"] == "64mb"
    assert config["port_settings"] == {str(port): {"maxmemory": "20mb"}}
    command_line.succeed("config", "set", "save", "900 1")
    command_line.succeed("backup", f"{folder}2")
    command_line.succeed("config", "set", "save", "")
    command_line.succeed("restore", f"{folder}2", "--settings", "--match", "none")
    assert command_line.config.settings["save"] == "900 1"

    with redis.Redis(port=port) as client:
        client.config_set("hz", 23)
        command_line.succeed("backup", f"{folder}3")
        assert "CONFIG SET" not in command_line.run("restore", f"{folder}3", "--settings").stderr
        client.config_set("hz", 10)
        command_line.succeed("restore", f"{folder}3", "--settings")
        assert client.config_get("hz") == {"hz": "23"}

    command_line.succeed("config", "set", "eviction-protect", "job:*")
    command_line.succeed("backup", f"{folder}4", "--from", f"127.0.0.1:{port}")
    assert json.loads(Path(f"{folder}4/backup.json").read_text())["settings"] == {
        "maxmemory": str(20 << 20),
        "maxmemory-policy": "noeviction",
        "eviction-protect": "job:*",
        "save": "900 1",
    }


@pytest.mark.extended("test_settings_that_widen_eviction_are_detected")
def test_restore_settings_never_silently_evicts_keys(
    command_line: CommandLine,
) -> None:
    port, folder = free_port(), str(command_line.path.with_name("backup"))
    topology_args = ("--nodes", "1", "--replicas", "0", "--port", str(free_port()))
    cache = f"{port},maxmemory=16mb,maxmemory-policy=allkeys-lru"
    command_line.succeed("up", "--detach", *topology_args, "--plain-port", cache)
    with redis.Redis(port=port) as client:
        client.set("page", 1)
        command_line.succeed("backup", folder)
        command_line.succeed("up", "--plain-port", f"{port},maxmemory=50mb,maxmemory-policy=noeviction")
        client.delete("page")
        for number in range(25):
            client.set(f"job:{number}", bytes(1_000_000))
        before = command_line.config
        for options in (["--missing"], ["--replace", "--match", "none"]):
            refused = command_line.run("restore", folder, "--settings", *options)
            assert refused.returncode != 0
            assert f"existing keys of port {port} become evictable under allkeys-lru" in refused.stderr
        assert "or --yes" in command_line.succeed("restore", folder, "--settings", "--missing", "--dry-run")
        assert (client.dbsize(), command_line.config) == (25, before)
        command_line.succeed("up", "--plain-port", f"{port},maxmemory-policy=allkeys-lru")
        evicting = command_line.run("restore", folder, "--settings", "--missing")
        assert (evicting.returncode, "will be evicted" in evicting.stderr, client.dbsize()) == (2, True, 25)
        command_line.succeed("restore", folder, "--settings", "--missing", "--yes")
        assert client.dbsize() < 25


def test_restore_settings_rebuilds_ports_and_a_port_restore_stays_in_scope(
    command_line: CommandLine, tmp_path: Path
) -> None:
    source, folder = CommandLine(tmp_path / "source"), str(tmp_path / "backup")
    jobs, cache = free_port(), free_port()
    start = ("up", "--detach", "--nodes", "1", "--replicas", "0", "--tls", "--port", str(free_port()))
    try:
        ports = ("--redis-port", f"{jobs},maxmemory=20mb", "--cache-port", f"{cache},timeout=9")
        source.succeed(*start, *ports, "--appendonly", "no", "--user", "app on >old ~* +@all")
        for port in (jobs, cache):
            with redis.Redis(port=port, db=3) as client:
                client.set("key", port)
                client.config_set("hz", 23)
        source.succeed("backup", folder)
    finally:
        source.run("down")
    command_line.succeed(*start)
    before = command_line.config
    assert "2 keys would be restored" in command_line.succeed("restore", folder, "--settings", "--dry-run")
    assert command_line.config.ports == before.ports
    assert "TLS clients need a new CA certificate" in command_line.succeed("restore", folder, "--settings")
    assert command_line.config.ports == source.config.ports
    for port in (jobs, cache):
        with redis.Redis(port=port, db=3) as client:
            assert (client.get("key"), client.config_get("hz")) == (b"%d" % port, {"hz": "23"})

    command_line.succeed("up", "--appendonly", "yes", "--user", "app on >new ~* +@all")
    output = command_line.succeed("restore", folder, "--only", str(jobs), "--replace", "--settings")
    assert "other ports: appendonly" in output
    assert "skipped existing users, which all ports share: app" in output
    command_line.succeed("up", "--user", "app on >newer ~* +@all")
    succeed("backup", f"{folder}2", "--from", f"127.0.0.1:{jobs}")
    command_line.succeed("up", "--user", "app on >new ~* +@all")
    assert "share: app" in succeed("restore", f"{folder}2", "--to", f"127.0.0.1:{jobs}", "--replace")
    with redis.Redis(port=jobs, username="app", password="new") as client:
        assert client.config_get("appendonly") == {"appendonly": "yes"}
    assert "lower durability" in command_line.succeed("restore", folder, "--settings", "--dry-run")


def test_restore_settings_rejects_insufficient_maxmemory_before_writing(command_line: CommandLine) -> None:
    port, folder = free_port(), str(command_line.path.with_name("backup"))
    topology_args = ("--nodes", "1", "--replicas", "0", "--port", str(free_port()), "--cache", "200mb")
    command_line.succeed("up", "--detach", *topology_args, "--plain-port", f"{port},maxmemory=16mb")
    with redis.Redis(port=port) as client:
        client.set("page", 1)
        command_line.succeed("backup", folder)
        command_line.succeed("up", "--plain-port", f"{port},maxmemory=50mb")
        client.delete("page")
        client.set("job", bytes(20_000_000))
        for options in (["--dry-run"], []):
            refused = command_line.run("restore", folder, "--settings", "--missing", *options)
            assert (refused.returncode != 0, "eviction is off" in refused.stderr) == (True, True)
        assert not client.exists("page")
    dry = command_line.succeed("restore", folder, "--dry-run", "--match", "none:*")
    assert f"the target already has data on port {port} (keys: 1)" in dry
    assert "no key in the backup matches 'none:*'" in dry
    assert "matches" not in command_line.succeed("restore", folder, "--dry-run", "--match", "p*")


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


def test_supervisor_takes_scheduled_backups_and_reports_failures(command_line: CommandLine) -> None:
    folder = command_line.path.with_name("backups")
    topology_args = ("--nodes", "1", "--replicas", "0", "--port", str(free_port()))
    command_line.succeed("up", "--detach", *topology_args, "--backup-dir", str(folder), "--backup-keep", "1")
    wait_until(lambda: any(folder.glob("*Z/backup.json")), "the first backup")
    # Creating a directory in place of a dangling symbolic link fails, and so do the backups.
    (folder / "nowhere").symlink_to("file")
    changed = command_line.run("up", "--backup-dir", str(folder / "nowhere"), "--backup-every", "6h")
    assert changed.stderr == f"backing up every 6h to {folder}/nowhere, keeping the last 1\n"
    (folder / "file").write_text("")
    refused = command_line.run("up", "--backup-dir", str(folder / "nowhere" / "deep"))
    assert (refused.returncode, "nowhere is not a directory" in refused.stderr) == (2, True)
    wait_until(lambda: "backup failed" in command_line.run("status").stdout, "the backup failure")
    assert "backup failed" in command_line.succeed("history")
    assert command_line.status()["backup_problem"]


def _is_cluster_ok(client: Any) -> bool:
    return bool(client.cluster("INFO")["cluster_state"] == "ok")

"""`pycluster import` from real servers into a cluster, while clients write to the source."""

import signal
import subprocess
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
import trio
from differential.server import oracle_binary
from support.certificates import Authority
from support.command_line import COMMAND_TIMEOUT_S, CommandLine, pycluster
from support.every_type import assert_equal, fill
from support.following_import import following_import
from support.forked_commands import run_command
from support.ports import free_port
from support.processes import running
from support.programs import require_program
from support.real_server import server
from support.tcp_proxy import TcpProxy
from support.tiers import LOAD_PAUSE_S
from support.waiting import attempts_until_timeout, wait_until

from pycluster.client import AsyncCluster
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.comparison import VerificationResult
from pycluster.transfer.errors import VerificationError
from pycluster.transfer.progress import PlainProgress
from pycluster.transfer.run import Import, ImportPlan
from pycluster.transfer.translation.commands import CommandTable

SERVERS = [
    pytest.param(lambda: str(oracle_binary()), id="valkey"),
    pytest.param(lambda: require_program("redis-server"), id="redis"),
]


def _cluster_is_ok(client: Any) -> bool:
    return bool(client.execute_command("CLUSTER INFO")["cluster_state"] == "ok")


def write_until_done(port: int, done: threading.Event) -> None:
    """Write to a source until `done` is set. Writes block while the source is paused."""
    with redis.Redis(port=port) as client:
        for iteration in range(1_000_000):
            if done.wait(LOAD_PAUSE_S):
                return
            client.incr("counter")
            client.lpush("list:3", iteration)
            client.ltrim("list:3", 0, 50)
            client.set(f"live:{iteration % 300}", iteration, px=3_600_000)
            client.delete(f"string:{iteration % 500}", f"live:{iteration % 7}")
            client.mset({f"pair:{iteration % 20}": iteration, f"other:{iteration % 20}": iteration})
            client.rpush(f"from:{iteration % 5}", iteration)
            client.rpoplpush(f"from:{iteration % 5}", f"to:{iteration % 5}")
            client.zadd("board", {f"player {iteration % 40}": iteration})
            client.zunionstore("copy of the board", ["board"])
            with client.pipeline() as transaction:
                transaction.hset("hash:3", "turn", iteration)
                transaction.sadd("set:3", iteration % 90)
                transaction.execute()


def run_import(source: str, cluster: LocalCluster, *args: str) -> subprocess.CompletedProcess[str]:
    host, port = cluster.address
    return run_command(["import", source, "--to", f"{host}:{port}", *args], timeout_s=COMMAND_TIMEOUT_S)


async def import_in_process(
    source: Any, cluster: LocalCluster, write: Callable[[], object], *, plan: ImportPlan
) -> VerificationResult:
    """Run an import in this process, and call `write` once the cluster is replicating from the source."""
    cut_over = trio.Event()
    port = source.connection_pool.connection_kwargs["port"]
    async with (
        AsyncCluster("127.0.0.1", port) as source_client,
        AsyncCluster(*cluster.address) as target_client,
    ):
        return await Import(
            source_client, target_client, plan, WriteWhileReplicating(write, cut_over), cut_over
        ).run()


class WriteWhileReplicating(PlainProgress):
    """A progress reporter that calls `write` once replication starts, then requests the cut-over."""

    def __init__(self, write: Callable[[], object], cut_over: trio.Event) -> None:
        super().__init__()
        self._write = write
        self._cut_over = cut_over

    def report(self, text: str) -> None:
        if "replicating from the source" in text:
            self._write()
            self._cut_over.set()


@pytest.fixture
def target(cluster: LocalCluster) -> Iterator[Any]:
    with redis.RedisCluster(*cluster.address) as client:
        yield client
        client.flushall()


@pytest.mark.gate_cases("valkey")
@pytest.mark.parametrize("binary", SERVERS)
def test_import_under_write_load_copies_all_data(
    binary: Callable[[], str], tmp_path: Path, cluster: LocalCluster, target: Any
) -> None:
    with server(binary(), tmp_path) as source:
        fill(source)
        port, done = source.connection_pool.connection_kwargs["port"], threading.Event()
        writer = threading.Thread(target=write_until_done, args=(port, done), daemon=True)
        writer.start()
        wait_until(lambda: int(source.get("counter") or 0) > 100, "the first writes")
        result = run_import(f"redis://127.0.0.1:{port}", cluster, "--cut-over", "--pause", "300")
        assert result.returncode == 0, result.stderr + result.stdout
        assert "both sides are equal" in result.stdout
        # The source is still paused, so it holds exactly the data that was verified.
        assert_equal(source, target)
        done.set()
        source.client_unpause()
        writer.join(COMMAND_TIMEOUT_S)
        assert not writer.is_alive()


@pytest.mark.extended
def test_import_from_a_tls_server(tmp_path: Path, cluster: LocalCluster, target: Any) -> None:
    settings = Authority.make(tmp_path / "authority").issue("host")
    port = str(free_port())
    tls = [word for name, path in settings.items() for word in (f"--{name}", path)]
    with server(require_program("redis-server"), tmp_path, "--tls-port", port, *tls) as source:
        source.set("key", "value")
        names = ("ssl_certfile", "ssl_keyfile", "ssl_ca_certs")
        files = [f"{name}={path}" for name, path in zip(names, settings.values(), strict=True)]
        untrusted = run_import(f"rediss://127.0.0.1:{port}", cluster)
        assert "pass the CA certificate" in untrusted.stderr
        done = run_import(f"rediss://127.0.0.1:{port}?{'&'.join(files)}", cluster)
        assert done.returncode == 0, done.stderr
        assert target.get("key") == b"value"
        source.config_set("tls-auth-clients", "no")
        source.set("key", "without a client certificate")
        done = run_import(f"rediss://127.0.0.1:{port}?{files[2]}", cluster, "--replace")
        assert done.returncode == 0, done.stderr
        assert target.get("key") == b"without a client certificate"


@pytest.mark.extended
def test_import_from_a_tls_server_into_a_redis_port(tmp_path: Path, command_line: CommandLine) -> None:
    settings = Authority.make(tmp_path / "authority").issue("host")
    tls = [word for name, path in settings.items() for word in (f"--{name}", path)]
    names = ("ssl_certfile", "ssl_keyfile", "ssl_ca_certs")
    query = "&".join(f"{name}={path}" for name, path in zip(names, settings.values(), strict=True))
    port, tls_port = find_free_port_range(3), str(free_port())
    option = ("--redis-port", str(port))
    command_line.succeed(
        "up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port + 1), *option
    )
    with (
        server(require_program("redis-server"), tmp_path, "--tls-port", tls_port, *tls) as source,
        redis.Redis(port=port) as target,
    ):
        untrusted = command_line.run("import", f"rediss://127.0.0.1:{tls_port}", *option)
        assert "pass the CA certificate" in untrusted.stderr
        source.execute_command("ACL", "SETUSER", "importer", "on", ">secret", "~*", "&*", "+@all")
        for login in ("", "importer:secret@"):
            source.set("key", login)
            url = f"rediss://{login}127.0.0.1:{tls_port}?{query}"
            command_line.succeed("import", url, *option, "--replace")
            assert target.get("key") == login.encode()


@pytest.mark.extended
def test_import_with_dir_authenticates_as_the_internal_user(tmp_path: Path) -> None:
    """Without `--to`, the import authenticates as the cluster's internal user, regardless of its ACLs."""
    settings = {"requirepass": "theirs", **Authority.make(tmp_path / "authority").issue("host")}
    with (
        server(str(oracle_binary()), tmp_path) as source,
        LocalCluster(nodes=2, replicas=0, settings=settings) as cluster,
    ):
        source.set("key", "value")
        port = source.connection_pool.connection_kwargs["port"]
        command = ["import", f"redis://127.0.0.1:{port}", "--dir", str(cluster.directory)]
        done = run_command(command, timeout_s=COMMAND_TIMEOUT_S)
        assert done.returncode == 0, done.stderr
        with redis.RedisCluster(*cluster.address, password="theirs") as target:
            assert target.get("key") == b"value"


@pytest.mark.extended("test_import_from_a_cluster_copies_all_primaries")
def test_import_from_a_single_node_cluster(tmp_path: Path, cluster: LocalCluster, target: Any) -> None:
    with server(str(oracle_binary()), tmp_path, "--cluster-enabled", "yes") as source:
        source.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16_383)
        wait_until(lambda: _cluster_is_ok(source), "the source cluster's startup")
        for number in range(300):
            source.set(f"key:{number}", number)
        port = source.connection_pool.connection_kwargs["port"]
        result = run_import(f"redis://127.0.0.1:{port}", cluster)
        assert result.returncode == 0, result.stderr + result.stdout
        assert_equal(source, target)
        # The source is no longer paused.
        assert source.set("key:0", "again")


async def test_flushslot_on_the_source_deletes_the_imported_keys(
    tmp_path: Path, cluster: LocalCluster, target: Any
) -> None:
    """Valkey replicates `CLUSTER FLUSHSLOT` verbatim, without listing the deleted keys."""
    with server(str(oracle_binary()), tmp_path, "--cluster-enabled", "yes") as source:
        source.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16_383)
        wait_until(lambda: _cluster_is_ok(source), "the source cluster's startup")
        for number in range(100):
            source.set(f"{{tag}}{number}", number)
        source.set("other", 1)
        slot = source.execute_command("CLUSTER", "KEYSLOT", "tag")
        verification = await import_in_process(
            source,
            cluster,
            lambda: source.execute_command("CLUSTER", "FLUSHSLOT", slot),
            plan=ImportPlan(follow=True),
        )
        assert verification.keys == 1
        assert_equal(source, target)


@pytest.mark.extended
def test_import_from_a_cluster_copies_all_primaries(cluster: LocalCluster, target: Any) -> None:
    with LocalCluster(nodes=2, replicas=0) as origin, redis.RedisCluster(*origin.address) as source:
        for number in range(300):
            source.set(f"key:{number}", number, px=3_600_000 if number % 2 else None)
        host, port = origin.address
        result = run_import(f"redis://{host}:{port}", cluster)
        assert result.returncode == 0, result.stderr + result.stdout
        assert result.stdout.count("both are at offset") == 2
        assert_equal(source, target)


@pytest.mark.extended
def test_import_follow_cuts_over_on_sigint(tmp_path: Path, cluster: LocalCluster, target: Any) -> None:
    with server(str(oracle_binary()), tmp_path, password="secret") as source:
        source.set("before", 1)
        port = source.connection_pool.connection_kwargs["port"]
        host, target_port = cluster.address
        args = [f"redis://:secret@127.0.0.1:{port}", "--to", f"{host}:{target_port}", "--follow"]
        with running([*pycluster(), "import", *args], stdout=subprocess.PIPE) as process:
            assert process.stdout is not None
            assert any("replicating from the source" in line for line in process.stdout)
            source.set("after", 2)
            for _ in attempts_until_timeout("replication of a write"):
                if target.get("after") == b"2":
                    break
            process.send_signal(signal.SIGINT)
            output, _ = process.communicate(timeout=COMMAND_TIMEOUT_S)
        assert process.returncode == 0
        assert "both sides are equal: 2 keys" in output


def test_imported_transactions_are_atomic(tmp_path: Path, cluster: LocalCluster, target: Any) -> None:
    with server(str(oracle_binary()), tmp_path) as source:
        url = f"redis://127.0.0.1:{source.connection_pool.connection_kwargs['port']}"
        with following_import(url, cluster, tmp_path / "output"):
            for number in range(300):
                with source.pipeline(transaction=True) as pipe:
                    for name in range(5):
                        pipe.set(f"{{tag}}{name}", number)
                    pipe.execute()
                seen = target.mget(*(f"{{tag}}{name}" for name in range(5)))
                assert len(set(seen)) == 1
        assert_equal(source, target)


@pytest.mark.extended
@pytest.mark.parametrize(("backlog", "resyncs"), [("10mb", 0), ("16kb", 1)], ids=["partial resync", "all"])
def test_import_resumes_after_a_disconnect(
    tmp_path: Path, cluster: LocalCluster, target: Any, backlog: str, resyncs: int
) -> None:
    """The source does a partial resync, or a full one if its backlog was overrun."""
    with (
        server(str(oracle_binary()), tmp_path, "--repl-backlog-size", backlog) as source,
        TcpProxy() as proxy,
    ):
        fill(source)
        proxy.target_port = source.connection_pool.connection_kwargs["port"]
        with following_import(f"redis://127.0.0.1:{proxy.port}", cluster, tmp_path / "output"):
            proxy.target_port = 0
            proxy.close_connections()
            source.delete("large", *(f"string:{number}" for number in range(100)))
            for number in range(100):
                source.set(f"new:{number}", "x" * 1_000)
            proxy.target_port = source.connection_pool.connection_kwargs["port"]
            wait_until(lambda: target.get("new:99") is not None, "the import's resync")
        assert source.info("stats")["sync_full"] == 1 + resyncs
        assert_equal(source, target)


def test_import_rejects_nonempty_target_and_extra_databases_before_copying(
    tmp_path: Path, cluster: LocalCluster, target: Any
) -> None:
    with server(str(oracle_binary()), tmp_path) as source:
        url = f"redis://127.0.0.1:{source.connection_pool.connection_kwargs['port']}"
        target.set("mine", 1)
        _assert_refused(run_import(url, cluster), "already has data (keys: 1)")
        assert run_import(url, cluster, "--replace").returncode == 0
        assert target.get("mine") == b"1"
        source.execute_command("SELECT", 3)
        source.set("key", "value")
        _assert_refused(
            run_import(url, cluster, "--replace"), "no database 3: start it with --cluster-databases 4"
        )


def test_connection_and_auth_failures_give_a_one_line_error(
    tmp_path: Path, cluster: LocalCluster, target: Any
) -> None:
    unreachable = run_import("redis://127.0.0.1:1", cluster)
    _assert_refused(unreachable, "the source cannot be reached: 127.0.0.1:1: Connection refused")
    with server(str(oracle_binary()), tmp_path, password="right") as source:
        port = source.connection_pool.connection_kwargs["port"]
        wrong = run_import(f"redis://:wrong@127.0.0.1:{port}", cluster)
        _assert_refused(wrong, "authentication to the source failed: wrong username or password")
        _assert_refused(run_import(f"redis://127.0.0.1:{port}", cluster), "a password is required")


@pytest.mark.extended
def test_import_fails_if_the_target_evicts_keys(tmp_path: Path) -> None:
    settings = {"maxmemory": "8mb", "maxmemory-policy": "allkeys-lru"}
    with (
        server(str(oracle_binary()), tmp_path) as source,
        LocalCluster(nodes=1, replicas=0, settings=settings) as small,
    ):
        pipeline = source.pipeline(transaction=False)
        for number in range(20_000):
            pipeline.set(f"key:{number}", "x" * 1_000)
        pipeline.execute()
        url = f"redis://127.0.0.1:{source.connection_pool.connection_kwargs['port']}"
        _assert_refused(run_import(url, small), "the cluster is out of memory")
        # The source still accepts writes.
        assert source.set("key:0", "again")


async def test_import_handles_renamed_and_unsupported_commands(
    tmp_path: Path, cluster: LocalCluster, target: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    hidden_commands = {b"rpush", b"incrby", b"zunionstore", b"sort"}
    read_table = CommandTable.from_reply
    # No available server has commands that the cluster lacks, so hide some of the cluster's from the import.
    monkeypatch.setattr(
        CommandTable,
        "from_reply",
        lambda reply: read_table(entry for entry in reply if entry[0] not in hidden_commands),
    )
    renamed = ("--rename-command", "SET", "STORE.IT", "--rename-command", "DEL", "")
    with server(str(oracle_binary()), tmp_path, *renamed) as source:

        def write() -> None:
            for number in range(300):
                source.execute_command("STORE.IT", f"key:{number}", number, "EX", 3_600)
                source.rpush("list", number)
                source.incrby(f"counter:{number % 7}", 5)
            source.zadd("board", {"a": 1})
            source.zunionstore("copy of the board", ["board"])
            # The keys of SORT can only be determined by a server.
            source.sort("list", alpha=True, store="sorted")
            # The expiry is replicated as DEL, which is disabled for clients here.
            source.pexpire("key:1", 1)

        source.rpush("list", "first")
        verification = await import_in_process(source, cluster, write, plan=ImportPlan(follow=True))
        assert verification.recopied_keys >= 10
        assert_equal(source, target)


async def test_import_repairs_or_reports_concurrent_writes_to_the_target(
    tmp_path: Path, cluster: LocalCluster, target: Any
) -> None:
    def modify_target() -> None:
        target.set("key:1", "something else")
        target.delete("key:2")

    plan = ImportPlan(follow=True)
    with server(str(oracle_binary()), tmp_path) as source:
        for number in range(300):
            source.set(f"key:{number}", number)
        verification = await import_in_process(source, cluster, modify_target, plan=plan)
        assert (verification.keys, verification.recopied_keys) == (300, 2)
        assert_equal(source, target)
        target.flushall()
        extra_key_error = pytest.RaisesExc(
            VerificationError, match="b'mine' exists in the cluster but not on the source"
        )
        with pytest.RaisesGroup(extra_key_error, flatten_subgroups=True):
            await import_in_process(source, cluster, lambda: target.set("mine", 1), plan=plan)


def _assert_refused(result: subprocess.CompletedProcess[str], part: str) -> None:
    assert result.returncode == 1
    assert part in result.stderr
    assert len(result.stderr.splitlines()) == 1, result.stderr


def test_invalid_source_url_is_a_usage_error(command_line: CommandLine) -> None:
    done = run_command(["import", "nonsense://x"], timeout_s=COMMAND_TIMEOUT_S)
    assert done.returncode == 2
    assert "redis://" in done.stderr

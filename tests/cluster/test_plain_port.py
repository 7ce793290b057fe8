"""The plain port serves clients that are not cluster-aware, and stays available when its primary dies."""

import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import redis
from differential.server import oracle_binary
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.ports import free_port
from support.processes import running
from support.retries import NO_RETRY
from support.waiting import WAIT_TIMEOUT_S, attempts_until_timeout, wait_until

from pycluster.bus.plain.loading_responder import GRACE_PERIOD_S, LOADING_REPLY
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    """Two nodes for the slots, and two for a plain port."""
    with LocalCluster(nodes=2, replicas=1, plain_port=0) as running:
        yield running


@pytest.fixture
def client(cluster: LocalCluster) -> Iterator[redis.Redis]:
    """A client with redis-py's default retries, which a client created from a URL would not have."""
    port = urlsplit(cluster.plain_url).port
    assert port is not None
    with redis.Redis(port=port, decode_responses=True) as connection:
        yield connection
        connection.flushall()


@pytest.fixture
def standalone_server(tmp_path: Path) -> Iterator[redis.Redis]:
    """A standalone Valkey server."""
    port = free_port()
    command = [str(oracle_binary()), "--port", str(port), "--save", "", "--dir", str(tmp_path)]
    # By default Valkey waits five seconds for more replicas before it starts a full sync.
    command += ["--repl-diskless-sync-delay", "0"]
    with running(command, stdout=subprocess.DEVNULL), redis.Redis(port=port) as connection:
        wait_until(lambda: bool(connection.ping()), "the Valkey server's startup")
        yield connection


def test_plain_port_behaves_like_a_standalone_server(cluster: LocalCluster, client: redis.Redis) -> None:
    assert client.info("cluster") == {"cluster_enabled": 0}
    client.mset({"a": 1, "b": 2, "c": 3})
    with redis.Redis.from_url(cluster.plain_url.removesuffix("0") + "15") as other:
        assert other.dbsize() == 0
        other.set("a", "elsewhere")
    with pytest.raises(redis.ResponseError, match="cluster support disabled"):
        client.execute_command("CLUSTER SLOTS")
    sharded = redis.RedisCluster(*cluster.address, decode_responses=True)
    assert sharded.get("a") is None
    assert {node.port for node in sharded.get_nodes()} == {port for _, port in cluster.addresses}
    assert client.mget("a", "b", "c") == ["1", "2", "3"]


def test_primary_crash_causes_no_refused_connections(cluster: LocalCluster, client: redis.Redis) -> None:
    is_counting, stop = threading.Event(), threading.Event()
    kill_times_s: list[float] = []

    def count() -> int:
        """Keep incrementing while primaries are killed, and return the number of calls."""
        calls = 0
        # Use one connection: redis-py retries commands, but not its pool's check of a connection.
        with client.client() as counter:
            is_counting.set()
            while not stop.is_set():
                counter.incr("count")
                calls += 1
        return calls

    def connect() -> list[bytes]:
        """PING over a new connection each time, and return the unexpected replies."""
        replies = []
        port = client.connection_pool.connection_kwargs["port"]
        while not stop.is_set():
            with socket.create_connection(("127.0.0.1", port)) as connection:
                connection.sendall(b"PING\r\n")
                try:
                    reply = connection.recv(64)
                except ConnectionResetError:
                    reply = b""
            # On a loaded machine, a failover can outlast the time for which clients are kept waiting.
            is_late = bool(kill_times_s) and time.monotonic() - kill_times_s[-1] >= GRACE_PERIOD_S
            if reply != b"+PONG\r\n" and not (is_late and reply == LOADING_REPLY):
                replies.append(reply)
        return replies

    with ThreadPoolExecutor() as pool:
        counted, connected = pool.submit(count), pool.submit(connect)
        try:
            assert is_counting.wait(WAIT_TIMEOUT_S)
            for _ in range(2):
                # A replica counts as connected before it has received any data.
                wait_in_sync(cluster.directory)
                primary = client.info("server")["process_id"]
                kill_times_s.append(time.monotonic())
                os.kill(primary, signal.SIGKILL)
                wait_until(
                    lambda: client.info("replication")["connected_slaves"] == 1, "the replica's reconnect"
                )
        finally:
            stop.set()
    # Replication is asynchronous, so each killed primary may lose its last write.
    assert client.incrby("count", 0) >= counted.result() - 2 > 0
    # Only a connection whose command had reached a dying primary is reset.
    assert len(connected.result()) <= 2


@pytest.mark.extended
def test_plain_port_can_be_added_to_and_removed_from_a_running_cluster(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up(nodes=2, replicas=1)
    plain_port = find_free_port_range(1)
    result = command_line.run("up", "--plain-port", str(plain_port))
    assert result.returncode == 0
    assert result.stderr.splitlines() == [
        f"now serving redis://127.0.0.1:{plain_port}/0",
        f"memory    ports {port}-{port + 1}: unlimited, noeviction",
        f"          port {plain_port}: unlimited, noeviction",
    ]
    with redis.Redis(port=plain_port) as client:
        client.set("kept", 1)
        again = command_line.run("up", "--plain-port", str(plain_port))
        assert (again.returncode, "is already running" in again.stderr) == (0, True)
        command_line.succeed("down")
        assert f"plain     redis://127.0.0.1:{plain_port}/0" in command_line.succeed("up", "--detach")
        assert client.get("kept") == b"1"
    keyspaces = {(node["slots"] and "slots") or node["plain_port"] for node in command_line.status()["nodes"]}
    assert plain_port in keyspaces
    closed = command_line.run("up", "--plain-port", f"{plain_port}=0", "--yes")
    assert closed.returncode == 0
    assert closed.stderr.splitlines() == [
        f"warning: closing port {plain_port} deletes 1 key",
        f"closed port {plain_port} and deleted its data",
    ]
    with pytest.raises(redis.ConnectionError), redis.Redis(port=plain_port, retry=NO_RETRY) as client:
        client.ping()
    assert len(command_line.status()["nodes"]) == 2


@pytest.mark.extended
def test_database_count_cannot_be_reduced_if_keys_would_be_lost(command_line: CommandLine) -> None:
    def assert_refused(reason: str) -> None:
        refused = command_line.run("up", "--detach", "--databases", "16")
        assert (refused.returncode, refused.stderr.count("\n")) == (2, 1), refused.stderr
        assert "--databases 16 is too low: " in refused.stderr
        assert f"{reason} database 3000; use at least --databases 3001" in refused.stderr

    def rewrite_aof(client: redis.Redis) -> None:
        rewrites = client.info()["aof_rewrites"]
        client.bgrewriteaof()
        wait_until(lambda: client.info()["aof_rewrites"] > rewrites, "the rewrite to start")
        wait_until(lambda: not client.info()["aof_rewrite_in_progress"], "the rewrite to end")

    port, plain_port = find_free_port_range(4), free_port()
    port_args = ("--port", str(port), "--plain-port", str(plain_port))
    command_line.succeed(
        *("up", "--detach", "--nodes", "1", "--replicas", "0", "--databases", "4096", *port_args)
    )
    with redis.Redis(port=plain_port, db=3_000) as client:
        client.set("kept", 1)
        assert_refused("has keys in")
        command_line.succeed("down")
        assert_refused("has writes to")
        assert command_line.config.settings["databases"] == "4096"
        command_line.succeed("up", "--detach", "--databases", "3001")
        assert client.getdel("kept") == b"1"
        assert_refused("has writes to")
        # A rewritten AOF begins by selecting the database of the last write.
        client.select(0)
        client.set("other", 1)
        rewrite_aof(client)
        # MOVE names a database without selecting it.
        assert client.move("other", 3_000)
        assert client.flushall()
        assert_refused("has writes to")
        # The snapshot keeps a key that has been deleted since.
        client.set("other", 1)
        assert client.move("other", 3_000)
        assert client.save()
        client.select(3_000)
        assert client.delete("other")
        client.select(0)
        client.set("other", 1)
        rewrite_aof(client)
        assert_refused("has keys in")
        assert client.save()
    command_line.succeed("up", "--detach", "--databases", "16")


def test_plain_port_in_use_is_reported_and_nothing_is_created(command_line: CommandLine) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        refused = command_line.run("up", "--port", str(find_free_port_range(6)), "--plain-port", str(port))
    assert refused.returncode == 2
    assert refused.stderr.startswith(f"pycluster: port {port} is in use by ")
    assert refused.stderr.endswith(f", pid {os.getpid()}; choose another port with --plain-port\n")
    assert not command_line.directory.config_file.exists()


def test_switchover_replies_to_in_flight_commands(cluster: LocalCluster, client: redis.Redis) -> None:
    port = client.connection_pool.connection_kwargs["port"]
    wait_until(lambda: client.info("replication")["connected_slaves"] == 1, "the replica's connection")
    primary = client.info("server")["tcp_port"]
    with redis.Redis(port=port, retry=NO_RETRY, socket_timeout=None) as blocked, ThreadPoolExecutor() as pool:
        popped = pool.submit(blocked.blpop, ["nothing"])
        wait_until(lambda: client.info("clients")["blocked_clients"] == 1, "blocking")
        restarted = pool.submit(cluster.restart, primary)
        # The blocked command returns as if it had timed out, without an error.
        assert popped.result(WAIT_TIMEOUT_S) is None
        for number in range(200):
            client.rpush("list", number)
        restarted.result()
    assert client.lrange("list", 0, -1) == [str(number) for number in range(200)]
    assert client.info("server")["tcp_port"] != primary


def test_status_shows_the_primary_and_per_database_stats(cluster: LocalCluster, client: redis.Redis) -> None:
    client.set("a", 1, ex=100)
    client.select(3)
    with client.pipeline(transaction=False) as pipeline:
        for _ in range(2_000):
            pipeline.mset({"b": 1, "c": 2})
        pipeline.execute()
    client.select(0)
    # A report that lacks the primary's reply does not reset the primary's command rates.
    for _ in attempts_until_timeout("the primary's reply"):
        nodes = [node for node in cluster.status().nodes if node.plain_port]
        if any(node.role == "primary" for node in nodes):
            break
    primary = next(node for node in nodes if node.role == "primary")
    assert primary.port == client.info("server")["tcp_port"]
    found = {each.number: (each.keys_count, each.expires_count) for each in primary.databases}
    assert (found[0], found[3]) == ((1, 1), (2, 0))
    assert next(each.commands_per_s for each in primary.databases if each.number == 3) > 1
    assert [node.databases for node in nodes if node is not primary] == [()]


def test_import_to_a_plain_port_copies_all_databases(
    cluster: LocalCluster, client: redis.Redis, standalone_server: redis.Redis
) -> None:
    for database in (0, 5, 15):
        standalone_server.select(database)
        standalone_server.mset({f"{database}-{number}": number for number in range(100)})
    cli = CommandLine(cluster.directory)
    source = f"redis://127.0.0.1:{standalone_server.connection_pool.connection_kwargs['port']}"
    plain_port = str(client.connection_pool.connection_kwargs["port"])
    client.set("old", 1)
    refused = cli.run("import", source, "--plain-port", plain_port)
    assert (refused.returncode, "--replace" in refused.stderr) == (1, True)
    result = cli.succeed("import", source, "--plain-port", plain_port, "--replace")
    assert "100 in database 0, 100 in database 5, 100 in database 15" in result
    assert (client.get("old"), client.get("0-7")) == (None, "7")
    # Both the target and the source accept writes again.
    client.set("new", 1)
    standalone_server.set("new", 1)

"""Memcached ports: adding one to a running cluster, keeping it across restarts, and removing it."""

import os
import re
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pymemcache
import pytest
import redis
from packages.memcached_server import MemcachedCluster
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.wording import pluralize


def client_of(port: int) -> pymemcache.Client:
    """Return a plain memcached client, which is not cluster-aware."""
    return pymemcache.Client(("127.0.0.1", port), timeout=30)


def test_memcached_port_can_be_added_to_and_removed_from_a_running_cluster(
    up: Callable[..., int], command_line: CommandLine, tmp_path: Path
) -> None:
    first = up(nodes=2, replicas=1)
    port = find_free_port_range(1)
    result = command_line.run("up", "--memcached-port", f"{port},maxmemory=100mb")
    served = f"port {port}: maxmemory is now 100mb\nnow serving memcached 127.0.0.1:{port}\n"
    limits = (
        f"memory    ports {first}-{first + 1}: unlimited, noeviction\n"
        f"          port {port}: 100 MiB per node, allkeys-s3fifo\n"
        f"capacity  memcached port {port}: 100 MiB"
    )
    assert (result.returncode, result.stderr.rpartition(", ")[0]) == (0, served + limits)
    client = client_of(port)
    assert client.set("kept", b"1", expire=1_000, noreply=False)
    again = command_line.run("up", "--memcached-port", str(port))
    assert (again.returncode, "is already running" in again.stderr) == (0, True)
    nodes = [node for node in command_line.complete_status()["nodes"] if node["plain_port"] == port]
    assert {(node["maxmemory_bytes"], node["maxmemory_policy"]) for node in nodes} == {
        (100 << 20, "allkeys-s3fifo")
    }
    backup, empty = (str(tmp_path / name) for name in ("backup", "empty"))
    command_line.succeed("backup", backup)
    client.delete("kept", noreply=False)
    command_line.succeed("backup", empty)
    command_line.succeed("restore", backup, "--only", str(port))
    assert client.get("kept") == b"1"
    result = command_line.run("up", "--memcached-port", f"{port},maxmemory=")
    changed = f"port {port}: maxmemory is now 64mb (was 100mb)\n"
    assert result.stderr.rpartition(", ")[0] == changed + limits.replace("100 MiB", "64 MiB")
    with socket.create_connection(("127.0.0.1", port), 60) as wire, wire.makefile("rb") as lines:
        wire.sendall(
            b"set login 0 0 9 noreply\r\ndefault x\r\n"
            b"cache_memlimit 70 noreply\r\ncache_memlimit 80\r\nget login\r\n"
        )
        assert [lines.readline() for _ in range(3)] == [b"OK\r\n", b"VALUE login 0 9\r\n", b"default x\r\n"]
    command_line.succeed("down")
    assert f"memcached 127.0.0.1:{port}" in command_line.succeed("up", "--detach")
    assert client_of(port).stats()[b"limit_maxbytes"] == 80 << 20
    assert client_of(port).get("kept") == b"1"
    result = command_line.run("up", "--memcached-port", "0", "--yes")
    assert result.returncode == 0
    assert re.fullmatch(
        rf"warning: closing port {port} deletes \d+ keys?\nclosed port {port} and deleted its data\n",
        result.stderr,
    )
    with pytest.raises(ConnectionRefusedError):
        client_of(port).get("kept")
    assert "memcached" not in command_line.directory.config_file.read_text()
    assert len(command_line.status()["nodes"]) == 2
    command_line.succeed("restore", empty)
    refused = command_line.run("restore", backup)
    assert (refused.returncode, f"--memcached-port {port}` to add it" in refused.stderr) == (2, True)


@pytest.mark.extended
def test_concurrent_configuration_changes_are_serialized(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    up(nodes=1)
    port, other, metrics_port = (find_free_port_range(1) for _ in range(3))
    changes = [
        ("up", "--memcached-port", str(port)),
        ("up", "--memcached-port", str(other), "--metrics-port", str(metrics_port)),
        ("config", "set", "maxmemory-samples", "7"),
    ]
    with ThreadPoolExecutor() as pool:
        for done in pool.map(lambda change: command_line.run(*change), changes):
            assert (done.returncode, "older version" in done.stderr) == (0, False), done.stderr
    config = command_line.config
    assert {*config.port_numbers("memcached")} == {port, other}
    assert (config.metrics_port, config.settings["maxmemory-samples"]) == (metrics_port, "7")
    assert client_of(port).set("kept", b"1", noreply=False)
    command_line.succeed("up", "--memcached-port", f"{other}=0")
    assert client_of(port).get("kept") == b"1"
    with pytest.raises(ConnectionRefusedError):
        client_of(other).get("kept")


@pytest.mark.extended
def test_memcached_port_can_share_a_database_of_a_plain_port(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    up(nodes=2, replicas=1)
    plain_port, port = (find_free_port_range(1) for _ in range(2))
    command_line.succeed("up", "--plain-port", str(plain_port), "--memcached-port", f"{port}={plain_port}/1")
    client = client_of(port)
    with redis.Redis(port=plain_port, db=1) as first, redis.Redis(port=plain_port, db=2) as second:
        client.set("from-memcached", b"a", noreply=False)
        first.set("from-redis", "b")
        second.set("elsewhere", "c")
        assert client.get_many(["from-memcached", "from-redis", "elsewhere"]) == {
            "from-memcached": b"a",
            "from-redis": b"b",
        }
        assert first.get("from-memcached") == b"a"
        moved = command_line.run("up", "--memcached-port", f"{port}={plain_port}/2")
        node_count = sum(plan.plain_port == plain_port for plan in command_line.config.nodes)
        changes, _, limits = moved.stderr.partition("memory    ")
        assert f"ports {plain_port} and {port}: unlimited, noeviction\n" in limits
        assert changes == (
            f"now serving memcached 127.0.0.1:{port} (database 2 of port {plain_port})\nrestarted "
            f"{pluralize(node_count, 'node')} to apply this change; clients must reconnect\n"
        )
        assert client_of(port).get("elsewhere") == b"c"
        command_line.succeed("up", "--memcached-port", "0")
        assert second.get("elsewhere") == b"c"
    with pytest.raises(ConnectionRefusedError):
        client_of(port).get("elsewhere")


@pytest.mark.extended
def test_delayed_flush_all_survives_a_failover() -> None:
    with MemcachedCluster() as cluster:
        cluster.wait_for_replica().close()
        client = client_of(cluster.port)
        assert client.set("old", b"1", noreply=False)
        assert client.flush_all(delay=2, noreply=False)
        cluster.kill_primary()

        def is_flushed() -> bool:
            try:
                return client_of(cluster.port).get("old") is None
            except pymemcache.MemcacheServerError as exc:
                # The port replies with this error if the failover takes longer than its grace period.
                if "being loaded" not in str(exc):
                    raise
                return False

        wait_until(is_flushed, "the flush")


def test_memcached_port_in_use_is_reported_and_nothing_is_created(command_line: CommandLine) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        refused = command_line.run(
            "up", "--port", str(find_free_port_range(6)), "--memcached-port", str(port)
        )
    assert refused.returncode == 2
    assert refused.stderr.startswith(f"pycluster: port {port} is in use by ")
    assert refused.stderr.endswith(f", pid {os.getpid()}; choose another port with --memcached-port\n")
    assert not command_line.directory.config_file.exists()

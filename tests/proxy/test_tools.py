"""The commands that take an address, at every kind of port, and restarts that involve the proxy."""

import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from proxy.clusters import HOST, ProxiedCluster, connect, proxied_cluster
from support.command_line import COMMAND_TIMEOUT_S
from support.forked_commands import run_command
from support.processes import suspended
from support.programs import require_program
from support.real_server import server

from pycluster.supervisor.directory import adoption
from pycluster.supervisor.monitoring.report.report import SILENT
from pycluster.transfer.backup.target_state import fetch_target_state
from pycluster.transfer.endpoints import connect_endpoint

pytestmark = pytest.mark.extended

KEYS = {f"key:{number}".encode(): str(number).encode() for number in range(100)}
REDIS_PORTS = ["node", "replica", "plain", "proxy", "plain proxy"]


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=4, replicas=1, has_plain_port=True) as proxied:
        yield proxied


@pytest.fixture(scope="module")
def source(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of a Redis server that holds `KEYS`."""
    with server(require_program("redis-server"), tmp_path_factory.mktemp("source")) as client:
        client.mset(KEYS)
        yield f"{HOST}:{client.connection_pool.connection_kwargs['port']}"


@pytest.fixture(scope="module")
def backup(source: str, tmp_path_factory: pytest.TempPathFactory) -> str:
    folder = str(tmp_path_factory.mktemp("backups") / "source")
    assert run("backup", folder, "--from", source).returncode == 0
    return folder


def run(*args: str) -> subprocess.CompletedProcess[str]:
    return run_command(args, timeout_s=COMMAND_TIMEOUT_S)


def address_of(cluster: ProxiedCluster, kind: str) -> str:
    primary = cluster.primaries()[0]
    ports = {
        "node": primary.port,
        "replica": cluster.wait_for_replica(primary).port,
        "plain": cluster.plain_primary().plain_port,
        "proxy": cluster.port,
        "plain proxy": cluster.single_shard_port,
        "memcached": cluster.memcached_port,
    }
    return f"{HOST}:{ports[kind]}"


def client_for(cluster: ProxiedCluster, kind: str) -> Any:
    """Return a client for the complete keyspace that this kind of port serves."""
    return connect(cluster.single_shard_port if kind.startswith("plain") else cluster.port)


@pytest.mark.parametrize("kind", REDIS_PORTS)
def test_backup_is_complete_or_refused(cluster: ProxiedCluster, kind: str, tmp_path: Path) -> None:
    cluster.flush()
    with client_for(cluster, kind) as client:
        client.mset(KEYS)
    done = run("backup", str(tmp_path / "backup"), "--from", address_of(cluster, kind))
    if kind == "proxy":
        assert (done.returncode, list(tmp_path.iterdir())) == (1, [])
        assert "the source is a proxy port" in done.stderr
    else:
        assert f"wrote {len(KEYS)} keys" in done.stdout, done.stderr


@pytest.mark.parametrize("kind", REDIS_PORTS)
@pytest.mark.parametrize("command", ["restore", "import"])
def test_target_receives_all_keys(
    cluster: ProxiedCluster, source: str, backup: str, command: str, kind: str
) -> None:
    cluster.flush()
    target = address_of(cluster, kind)
    if command == "restore":
        done = run("restore", backup, "--to", target, "--dry-run")
        assert f"{len(KEYS)} keys would be restored" in done.stdout, done.stderr
    done = run(command, backup if command == "restore" else source, "--to", target)
    assert done.returncode == 0, done.stderr
    with client_for(cluster, kind) as client:
        assert client.mget(KEYS) == list(KEYS.values())


def test_memcached_port_is_refused_with_a_hint(
    cluster: ProxiedCluster, source: str, backup: str, tmp_path: Path
) -> None:
    address = address_of(cluster, "memcached")
    for args in (
        ("backup", str(tmp_path / "backup"), "--from", address),
        ("restore", backup, "--to", address),
        ("import", address, "--to", source),
        ("import", source, "--to", address),
        ("cli", "--url", address, "DBSIZE"),
    ):
        done = run(*args)
        assert done.returncode == 1
        assert "is not a memcached, HTTP or bus port" in done.stderr, args


def test_restore_detects_a_failover_of_any_shard_behind_a_proxy(cluster: ProxiedCluster) -> None:
    with connect_endpoint("target", ([(HOST, cluster.port)], {})) as client:
        for primary in cluster.primaries():
            before = fetch_target_state(client)
            assert not fetch_target_state(client).lost_slots(before)
            cluster.kill(primary)
            assert fetch_target_state(client).lost_slots(before)


def test_rolling_restart_beside_a_suspended_proxy_keeps_a_supervisor() -> None:
    with proxied_cluster(nodes=1) as cluster, suspended(cluster.proxy_process().pid):
        assert "proxy restarted" in cluster.cli.succeed("restart", "--rolling")
        assert adoption.is_supervised(cluster.cli.directory)
        with connect(cluster.port) as client:
            assert client.ping()


def test_suspended_supervisor_and_bus_are_reported(cluster: ProxiedCluster) -> None:
    bus_pid = cluster.cli.status()["bus"]["pid"]
    assert "no supervisor" not in cluster.cli.succeed("top", "--once")
    with suspended(cluster.cli.supervisor.pid):
        output = cluster.cli.run("top", "--once").stdout
        with suspended(bus_pid):
            bus = cluster.cli.status()["bus"]
    assert bus["state"] == SILENT
    assert " is degraded" in output
    assert "no supervisor is running" in output


def test_wait_outlasts_the_restart_of_a_primary_without_replicas() -> None:
    with proxied_cluster(nodes=1) as cluster, connect(cluster.port) as client, ThreadPoolExecutor(1) as pool:
        restart = pool.submit(cluster.local.restart, cluster.primaries()[0].node_id)
        while not restart.done():
            assert client.wait(0, 0) == 0
        restart.result()

"""`import`, `restore` and `up` in a cluster that has a Redis port."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from proxy.clusters import HOST, ProxiedCluster, connect, proxied_cluster
from support.programs import require_program
from support.real_server import server


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=1) as running:
        yield running


@pytest.fixture(scope="module")
def port(cluster: ProxiedCluster) -> int:
    """A Redis port that has one job."""
    port = cluster.open_port("--redis-port")
    with connect(port) as client:
        client.rpush("jobs", "job")
    return port


def test_import_from_a_redis_port_into_the_shards_warns(cluster: ProxiedCluster, port: int) -> None:
    with connect(cluster.port) as shards:
        shards.flushall()
        shards.set("extra", 1)
        done = cluster.cli.run("import", f"{HOST}:{port}", "--replace", "--pause", "120")
        assert "and kept its other keys: 1 key" in done.stdout, done.stderr
        assert f"use --redis-port {port}" in done.stderr
        assert (shards.lrange("jobs", 0, -1), shards.get("extra")) == ([b"job"], b"1")


def test_restore_of_a_standalone_backup_warns_unless_it_names_the_redis_port(
    cluster: ProxiedCluster, port: int, tmp_path: Path
) -> None:
    with server(require_program("redis-server"), tmp_path) as source:
        source.set("k", "v")
        source.save()
        backup = str(Path(source.config_get("dir")["dir"]) / "dump.rdb")
    to_shards, to_port = (
        cluster.cli.run("restore", backup, "--replace", "--dry-run", *options)
        for options in ((), ("--redis-port", str(port)))
    )
    assert (to_shards.returncode, to_port.returncode) == (0, 0)
    assert f"use --redis-port {port}" in to_shards.stderr
    assert "warning" not in to_port.stderr


def test_refusal_to_change_the_replica_count_names_add_node(cluster: ProxiedCluster, port: int) -> None:
    done = cluster.cli.run("up", "--detach", "--redis-port", str(port), "--replicas", "2")
    assert (done.returncode, "add-node --replica-of PORT" in done.stderr) == (2, True)

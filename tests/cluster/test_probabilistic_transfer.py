"""`backup`, `restore` and `import` carry filters, sketches and vector sets, and refuse unsupported types."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from differential.server import start_subject
from support.backups import output_of
from support.following_import import following_import
from support.real_server import server
from support.redis88 import redis_88_program

from pycluster.client import Cluster
from pycluster.supervisor.testing.local_cluster import LocalCluster

REDIS_SKETCHES = Path(__file__).parents[1] / "data" / "sketches.rdb"


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=2, replicas=0, plain_port=0) as cluster:
        yield cluster


@pytest.fixture
def target(cluster: LocalCluster) -> Iterator[Cluster[bytes]]:
    with Cluster.from_url(cluster.url) as client:
        client.flushall()
        yield client


@pytest.fixture
def source(tmp_path: Path) -> Iterator[Cluster[bytes]]:
    with start_subject(tmp_path) as node, Cluster("127.0.0.1", node.port) as client:
        yield client


@pytest.fixture
def redis(tmp_path: Path) -> Iterator[Cluster[bytes]]:
    with (
        server(str(redis_88_program()), tmp_path) as started,
        Cluster("127.0.0.1", started.get_connection_kwargs()["port"]) as client,
    ):
        yield client


def add_vectors(client: Cluster[bytes], numbers: range) -> None:
    for number in numbers:
        client.vset().vadd("vectors", [number, 10, 1], f"e{number}", attributes={"n": number})


def add_items(client: Cluster[bytes], numbers: range) -> None:
    client.bf().madd("bloom", *numbers)
    client.cf().insert("cuckoo", numbers)
    client.cms().incrby("counts", numbers, numbers)
    client.topk().incrby("top", numbers, numbers)
    client.tdigest().add("digest", numbers)
    add_vectors(client, numbers)


def vector_answers(client: Cluster[bytes]) -> list[Any]:
    vectors = client.vset()
    return [vectors.vrange("vectors", "-", "+"), vectors.vsim("vectors", "e3", filter=".n % 20 == 5")]


def answers(client: Cluster[bytes]) -> list[Any]:
    return [
        client.bf().mexists("bloom", *range(100)),
        client.cf().mexists("cuckoo", *range(100)),
        client.cms().query("counts", *range(100)),
        client.topk().list("top", withcount=True),
        client.tdigest().quantile("digest", 0.1, 0.5, 0.9),
        vector_answers(client),
    ]


@pytest.mark.extended
def test_redis_file_survives_restore_backup_and_import(
    cluster: LocalCluster, source: Any, target: Any, tmp_path: Path
) -> None:
    output_of("restore", REDIS_SKETCHES, "--to", source.primaries[0])
    assert source.topk().list("top")[0] == b"item:39"
    add_items(source, range(1, 30))
    output_of("backup", tmp_path / "backup", "--from", source.primaries[0])
    output_of("restore", tmp_path / "backup", "--to", target.primaries[0])
    assert answers(target) == answers(source)

    target.flushall()
    with following_import(str(source.primaries[0]), cluster, tmp_path / "output"):
        add_items(source, range(30, 60))
    assert answers(target) == answers(source)
    assert "copied again" not in (tmp_path / "output").read_text()


def test_import_follows_merges_across_slots(
    cluster: LocalCluster, source: Any, target: Any, tmp_path: Path
) -> None:
    for key in ("a", "b"):
        source.cms().initbydim(f"counts:{key}", 50, 3)
        source.tdigest().create(f"digest:{key}")
    with following_import(str(source.primaries[0]), cluster, tmp_path / "output"):
        source.cms().incrby("counts:a", ["x"], [3])
        source.cms().merge("counts:b", 1, ["counts:a"], [2])
        source.tdigest().add("digest:a", [4])
        source.tdigest().merge("digest:b", 1, "digest:a")
    assert (target.cms().query("counts:b", "x"), target.tdigest().max("digest:b")) == ([6], 4)


def test_import_follows_vector_sets_of_redis(
    cluster: LocalCluster, redis: Any, target: Any, tmp_path: Path
) -> None:
    add_vectors(redis, range(30))
    with following_import(str(redis.primaries[0]), cluster, tmp_path / "output"):
        add_vectors(redis, range(30, 60))
        redis.vset().vrem("vectors", "e25")
        redis.vset().vsetattr("vectors", "e9", {"n": 65})
    assert vector_answers(target) == vector_answers(redis)
    assert "copied again" not in (tmp_path / "output").read_text()


def test_import_names_unsupported_keys_before_it_copies(
    cluster: LocalCluster, redis: Any, target: Any
) -> None:
    redis.set("supported", 1)
    redis.execute("ARSET", "first", 0, "value")
    with Cluster(*redis.primaries[0], database=3) as other:
        other.execute("ARSET", "second", 0, "value")
    for options in ((), ("--plain-port", cluster.status().redis_ports[0])):
        output = output_of("import", redis.primaries[0], "--dir", cluster.directory, *options, status=1)
        assert "arrays (type array): 'first', 'second' in database 3" in output
    assert (target.dbsize(), redis.execute("INFO", "stats").count(b"sync_full:0")) == (0, 1)

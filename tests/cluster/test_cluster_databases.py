"""Numbered databases in cluster mode: slot migration, failover, restarts, backup, restore and import."""

import itertools
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import redis
from differential.server import oracle_binary
from support.cluster_state import complete_report
from support.command_line import CommandLine
from support.following_import import following_import
from support.real_server import server
from support.tiers import LOAD_PAUSE_S
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.client.errors import NoNodeReachableError
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.extended

DATABASES = (0, 1, 15)
KEY_COUNT = 300
Contents = dict[int, dict[str, Any]]


@pytest.fixture(scope="module")
def running_cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=4, replicas=1, settings={"cluster-databases": "16"}) as running:
        yield running


@pytest.fixture
def cluster(running_cluster: LocalCluster) -> LocalCluster:
    """Two empty primaries with 16 databases and one replica each."""
    with connect(running_cluster.url, 0) as client:
        client.flushall()
    return running_cluster


def connect(url: str, database: int) -> Cluster[str]:
    return Cluster.from_url(f"{url}/{database}", decode_responses=True, timeout_s=30)


def fill(url: str) -> Contents:
    """Write the same keys with different values to each database, and return the contents."""
    written = {
        number: {f"key:{index}": f"{number}:{index}" for index in range(KEY_COUNT)} for number in DATABASES
    }
    for number, values in written.items():
        with connect(url, number) as client:
            client.mset_nonatomic(values)
    return written


def contents(url: str) -> Contents:
    """Return the strings of each non-empty database."""
    found: Contents = {}
    for number in range(16):
        with connect(url, number) as client:
            if keys := list(client.scan_iter(count=1_000)):
                found[number] = dict(zip(keys, client.mget_nonatomic(keys), strict=True))
    return found


def key_count(cluster: LocalCluster) -> int:
    """Return the number of keys in all databases of all nodes."""
    total = 0
    for address in cluster.addresses:
        with redis.Redis(*address) as node:
            total += sum(database["keys"] for database in node.info("keyspace").values())
    return total


@contextmanager
def concurrent_writes(url: str, expected: Contents) -> Iterator[None]:
    """Write to all databases during the block, and apply the same changes to `expected`."""
    stopping = threading.Event()

    def write(number: int) -> None:
        with connect(url, number) as client:
            for step in itertools.count():
                key, moved = f"key:{step % KEY_COUNT}", f"moved:{number}:{step}"
                client.append(key, "+")
                client.execute("COPY", key, f"{{{key}}}:{number}", "DB", 7, "REPLACE")
                client.set(moved, step)
                client.execute("MOVE", moved, 7)
                expected[number][key] += "+"
                expected[7].update({f"{{{key}}}:{number}": expected[number][key], moved: str(step)})
                if stopping.wait(LOAD_PAUSE_S):
                    return

    expected[7] = {}
    with ThreadPoolExecutor(len(DATABASES)) as pool:
        writers = [pool.submit(write, number) for number in DATABASES]
        try:
            yield
        finally:
            stopping.set()
        for writer in writers:
            writer.result()


def test_all_databases_survive_slot_migration_under_writes_and_a_rolling_restart(
    cluster: LocalCluster,
) -> None:
    expected, cli = fill(cluster.url), CommandLine(cluster.directory)
    first, second = sorted(
        node.port for node in complete_report(cluster.directory).nodes if node.role == "primary"
    )
    with concurrent_writes(cluster.url, expected):
        cli.succeed("move-slots", "0-6000", "--to", str(second))
        cli.succeed("move-slots", "3000-12000", "--to", str(first))
    assert contents(cluster.url) == expected
    total = sum(map(len, expected.values()))
    wait_until(lambda: key_count(cluster) == 2 * total, "each key to be on one primary and its replica")
    with redis.Redis(port=first, db=15) as source:
        wait_until(
            lambda: not any(source.execute_command("CLUSTER COUNTKEYSINSLOT", slot) for slot in range(500)),
            "the source to delete the migrated keys",
        )
    cli.succeed("restart", "--rolling")
    assert contents(cluster.url) == expected


def test_backup_restores_all_databases_or_is_refused(cluster: LocalCluster, tmp_path: Path) -> None:
    expected, cli, backup = fill(cluster.url), CommandLine(cluster.directory), str(tmp_path / "backup")
    assert f"{len(DATABASES) * KEY_COUNT} keys" in cli.succeed("backup", backup)
    with connect(cluster.url, 0) as client:
        client.flushall()
    cli.succeed("restore", backup)
    assert contents(cluster.url) == expected
    with LocalCluster(nodes=1, replicas=0, settings={"cluster-databases": "2"}) as small:
        refused = CommandLine(small.directory).run("restore", backup)
        assert refused.returncode == 1
        assert "no database 15: start it with --cluster-databases 16" in refused.stderr
        assert key_count(small) == 0


def test_import_follows_all_databases_of_a_standalone_server(cluster: LocalCluster, tmp_path: Path) -> None:
    with server(str(oracle_binary()), tmp_path) as source:
        url = f"redis://127.0.0.1:{source.connection_pool.connection_kwargs['port']}"
        fill(url)

        with following_import(url, cluster, tmp_path / "output"), source.pipeline() as transaction:
            lines = "APPEND key:1 +|MOVE key:2 4|SELECT 4|APPEND key:2 +|COPY key:2 key:3 DB 15 REPLACE"
            for line in f"{lines}|SELECT 1|FLUSHDB|SET new 1|SELECT 0".split("|"):
                transaction.execute_command(*line.split())
            transaction.execute()

        expected = contents(url)
    assert sorted(expected) == [0, 1, 4, 15]
    assert f"both sides are equal: {2 * KEY_COUNT + 1} keys" in (tmp_path / "output").read_text()
    assert contents(cluster.url) == expected


def test_count_can_be_raised_online_but_not_lowered_below_a_used_database(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    url = f"redis://127.0.0.1:{port}"
    command_line.succeed(
        *("up", "--detach", "--nodes", "2", "--replicas", "1", "--port", str(port), "--appendonly", "yes")
    )
    with pytest.raises(NoNodeReachableError, match="raise cluster-databases"):
        Cluster("127.0.0.1", port, database=1).connect()
    command_line.succeed("up", "--detach", "--cluster-databases", "16")
    expected = fill(url)
    refused = command_line.run("up", "--detach", "--cluster-databases", "15")
    assert refused.returncode == 2
    assert refused.stderr.endswith("has keys in database 15; use at least --cluster-databases 16\n")
    command_line.succeed("down")
    command_line.succeed("up", "--detach")
    assert contents(url) == expected

"""`move-slots` to a node that has a memory limit.

`{b}` hashes to slot 3300, which the tests move, and `{a}` to a slot on the other node.
"""

import random
import re
from collections.abc import Iterator
from subprocess import CompletedProcess

import pytest
import redis
from support.command_line import COMMAND_TIMEOUT_S
from support.forked_commands import run_command
from support.waiting import wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.extended

SETTINGS = {"maxmemory-policy": "allkeys-lru", "eviction-protect": "*job:*", "repl-backlog-size": "1mb"}
SIMILAR_KEYS = 5_000
"""About 20 MB of values, which take under 1 MB if the dictionary has their templates."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=2, replicas=0, maxmemory="12mb", settings=SETTINGS) as cluster:
        yield cluster


@pytest.fixture
def client(cluster: LocalCluster) -> Iterator[redis.RedisCluster]:
    """A client of the shared cluster, whose keys, settings and slots are reset after the test."""
    with redis.RedisCluster(*cluster.address) as client:
        source = client.get_node_from_key("b")
        names = (*SETTINGS, "maxmemory", "coordination-memory-max", "value-compression")
        settings = source.redis_connection.config_get(*names)
        yield client
        client.flushall()
        # Compression can only be switched off once the values would fit without it.
        nodes = [node.redis_connection for node in client.get_primaries()]
        wait_until(
            lambda: not any(node.info("memory")["value_compression_saved_bytes"] for node in nodes),
            "the flushed values to be freed",
        )
        for name, value in settings.items():
            client.config_set(name, value, target_nodes=client.PRIMARIES)
        assert move_slot(cluster, source.port).returncode == 0


def move_slot(cluster: LocalCluster, port: int, *options: str) -> CompletedProcess[str]:
    args = ["move-slots", "3300", "--to", str(port), "--dir", str(cluster.directory), *options]
    return run_command(args, timeout_s=COMMAND_TIMEOUT_S)


def fill_with_similar_values(node: redis.Redis, tag: str, template_count: int) -> None:
    """Store values from templates that are specific to `tag`. A dictionary has room for 16 templates."""
    rng = random.Random(tag)
    templates = [rng.randbytes(4_000) for _ in range(template_count)]
    for first in range(0, SIMILAR_KEYS, 100):
        node.mset({f"{tag}{number}": rng.choice(templates) for number in range(first, first + 100)})
    wait_until(lambda: node.info("memory")["used_memory_dataset"] < 3 * 2**20, "compression")


def test_compressing_target_fails_the_migration_instead_of_evicting_unannounced(
    cluster: LocalCluster, client: redis.RedisCluster
) -> None:
    port = client.get_node_from_key("a").port
    source, target = (client.get_node_from_key(key).redis_connection for key in "ba")
    for node, tag in ((source, "{b}"), (target, "{a}")):
        node.config_set("maxmemory", 0, "value-compression", "yes")
        fill_with_similar_values(node, tag, template_count=14)
    target.config_set("maxmemory", "10mb")
    done = move_slot(cluster, port)
    assert (source.dbsize(), target.dbsize()) == (SIMILAR_KEYS, SIMILAR_KEYS), done.stderr
    assert (done.returncode, "compress less well" in done.stderr) == (1, True), done.stderr
    assert "config set maxmemory" in done.stderr

    target.config_set("maxmemory", "64mb")
    done = move_slot(cluster, port)
    assert (done.returncode, "evict" in done.stderr) == (0, False), done.stderr
    assert target.dbsize() == 2 * SIMILAR_KEYS


def test_compressing_target_evicts_only_when_confirmed_and_reports_the_count(
    cluster: LocalCluster, client: redis.RedisCluster
) -> None:
    source, target = (client.get_node_from_key(key).redis_connection for key in "ba")
    rng = random.Random(1)
    for node, tag, count in ((source, "{b}", 200), (target, "{a}", 1_000)):
        node.config_set("value-compression", "yes")
        node.mset({f"{tag}{number}": rng.randbytes(9_000) for number in range(count // 2)})
        node.mset({f"{tag}{number}": rng.randbytes(9_000) for number in range(count // 2, count)})
    target.config_set("maxmemory", "10mb")
    wait_until(lambda: not target.info("stats")["current_eviction_exceeded_time"], "the lower limit")
    before = target.dbsize() + source.dbsize()
    port = client.get_node_from_key("a").port
    refused = move_slot(cluster, port)
    assert (refused.returncode, "--yes" in refused.stderr, source.dbsize()) == (2, True, 200), refused.stderr
    done = move_slot(cluster, port, "--yes")
    reported = re.search(r"evicted ([0-9]+) keys during the migration", done.stderr)
    assert done.returncode == 0, done.stderr
    assert reported is not None, done.stderr
    assert int(reported[1]) == pytest.approx(before - target.dbsize(), abs=20)


def test_migration_does_not_outrun_the_training_of_its_target(
    cluster: LocalCluster, client: redis.RedisCluster
) -> None:
    source, target = (client.get_node_from_key(key).redis_connection for key in "ba")
    for node, tag in ((source, "{b}"), (target, "{a}")):
        node.config_set("maxmemory", 0, "value-compression", "yes")
        fill_with_similar_values(node, tag, template_count=2)
    target.config_set("maxmemory", "7mb")
    done = move_slot(cluster, client.get_node_from_key("a").port)
    assert (done.returncode, target.dbsize()) == (0, 2 * SIMILAR_KEYS), done.stderr


def test_move_slots_is_refused_up_front_if_the_target_cannot_free_memory(
    cluster: LocalCluster, client: redis.RedisCluster
) -> None:
    for prefix, count in (("{b}cached:", 700), ("{a}job:", 550), ("{a}cached:", 250)):
        for number in range(count):
            client.set(f"{prefix}{number}", "x" * 10_000)
    client.set(b"{b}\xff", 1)
    target = client.get_node_from_key("a")

    def assert_refused() -> None:
        done = move_slot(cluster, target.port)
        assert (done.returncode, "cannot evict enough" in done.stderr) == (2, True), done.stderr
        assert client.dbsize(target_nodes=target) == 800

    assert_refused()
    client.config_set("eviction-protect", "", target_nodes=target)
    client.config_set("maxmemory-policy", "volatile-lru", target_nodes=target)
    assert_refused()
    client.config_set("maxmemory-policy", "allkeys-lru", target_nodes=target)
    # These lists have the format of a sliding window, which is protected by default.
    client.config_set("coordination-memory-max", "0", target_nodes=target)
    for number in range(550):
        client.delete(f"{{a}}job:{number}")
        client.rpush(f"{{a}}limit:{number}", "x" * 10_000)
        client.expire(f"{{a}}limit:{number}", 3_600)
    node = target.redis_connection
    wait_until(lambda: node.info("memory")["coordination_keys"] == 550, "the measurement")
    assert_refused()
    for number in range(550):
        client.set(f"{{a}}limit:{number}", "x" * 10_000)
    wait_until(lambda: node.info("memory")["coordination_keys"] == 0, "the measurement")
    done = move_slot(cluster, target.port)
    assert (done.returncode, "need a confirmation" in done.stderr) == (2, True), done.stderr
    done = move_slot(cluster, target.port, "--yes")
    assert (done.returncode, "will evict about" in done.stderr) == (0, True), done.stderr


def test_search_indexes_count_towards_the_slots_of_their_documents() -> None:
    with (
        LocalCluster(nodes=2, replicas=0, settings={"maxmemory-policy": "noeviction"}) as cluster,
        redis.RedisCluster(*cluster.address) as client,
    ):
        source, target = (client.get_node_from_key(key).redis_connection for key in "ba")
        source.execute_command("FT.CREATE", "idx", "SCHEMA", "text", "TEXT")
        # {c} hashes to the node of {b}. Its strings are the majority of the keys, and are not indexed.
        source.mset({f"{{c}}{number}": "x" for number in range(2_000)})
        for number in range(100):
            source.hset(f"{{b}}{number}", "text", " ".join(f"w{number}x{word}" for word in range(400)))
        index_bytes = source.info("modules")["search_used_memory_indexes"]
        target.config_set("maxmemory", target.info("memory")["used_memory"] + index_bytes * 3 // 4)
        port = client.get_node_from_key("a").port
        args = ["move-slots", "3300", "--to", str(port), "--dir", str(cluster.directory)]
        done = run_command(args, timeout_s=COMMAND_TIMEOUT_S)
        assert (done.returncode, "would exceed its maxmemory" in done.stderr) == (2, True), done.stderr

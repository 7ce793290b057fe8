"""Client-side caching with redis-py (`CacheConfig`): nodes invalidate cached values that change."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
import redis
from redis.cache import CacheConfig
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture
def writer(cluster: LocalCluster) -> Iterator[Any]:
    """A client without a cache."""
    with redis.RedisCluster(*cluster.addresses[0], decode_responses=True) as client:
        yield client
        client.flushall()


def _get_call_count(client: Any) -> int:
    """Return the number of GET calls that the cluster has served."""
    stats = client.info("commandstats", target_nodes="all").values()
    return sum(node.get("cmdstat_get", {"calls": 0})["calls"] for node in stats)


@pytest.mark.extended
def test_every_node_sends_invalidations(cluster: LocalCluster, writer: Any) -> None:
    keys = [f"key{number}" for number in range(20)]
    with redis.RedisCluster(
        *cluster.addresses[0], protocol=3, decode_responses=True, cache_config=CacheConfig()
    ) as caching:
        for key in keys:
            writer.set(key, "old")
        # The first connection to each node empties redis-py's cache.
        for key in [*keys, *keys]:
            assert caching.get(key) == "old"
        reads = _get_call_count(writer)
        assert [caching.get(key) for key in keys] == ["old"] * len(keys)
        assert _get_call_count(writer) == reads
        for key in keys:
            writer.set(key, "new")
        wait_until(lambda: {caching.get(key) for key in keys} == {"new"}, "the invalidations")


@pytest.mark.extended
def test_cached_values_are_invalidated_after_a_switchover(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up(nodes=2, replicas=1)
    with (
        redis.RedisCluster("127.0.0.1", port, protocol=3, cache_config=CacheConfig()) as caching,
        redis.RedisCluster("127.0.0.1", port) as writer,
        redis.Redis(port=port) as first,
        redis.Redis(port=port + 1) as second,
    ):
        wait_until(lambda: {first.role()[0], second.role()[0]} == {b"master", b"slave"}, "role assignment")
        replica: Any = first if first.role()[0] == b"slave" else second
        wait_until(
            lambda: bool(replica.info("replication")["master_link_status"] == "up"), "the replication link"
        )
        writer.set("k", "old")
        assert caching.get("k") == b"old"
        replica.execute_command("CLUSTER FAILOVER")
        wait_until(lambda: bool(replica.role()[0] == b"master"), "the switchover")
        wait_until(lambda: bool(writer.set("k", "new")), "a write")
        wait_until(lambda: caching.get("k") == b"new", "the invalidation")

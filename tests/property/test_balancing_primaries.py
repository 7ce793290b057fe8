"""Primaries are balanced across hosts with few switchovers."""

import itertools
from collections import Counter

from hypothesis import given, settings
from hypothesis import strategies as st

from pycluster.cluster.controller.primary_balancing import ShardPlacement, balance_primaries


def shard(number: int, *hosts: str) -> ShardPlacement:
    """Return a shard with its primary on the first host and a replica on each remaining host."""
    nodes = {f"{number}-{index}": host for index, host in enumerate(hosts)}
    return ShardPlacement(shard_id=str(number), primary=f"{number}-0", hosts=nodes)


def loads(shards: list[ShardPlacement], primaries: dict[str, str]) -> Counter[str]:
    counts = Counter({host: 0 for each in shards for host in each.hosts.values()})
    counts.update(each.hosts[primaries.get(each.shard_id, each.primary)] for each in shards)
    return counts


@given(
    st.lists(st.lists(st.sampled_from("abcd"), min_size=1, max_size=3, unique=True), min_size=1, max_size=6)
)
@settings(max_examples=60)
def test_balancing_minimizes_the_maximum_primaries_per_host(placements: list[list[str]]) -> None:
    shards = [shard(number, *hosts) for number, hosts in enumerate(placements)]
    changed = balance_primaries(shards)
    assert all(node_id != each.primary for each in shards if (node_id := changed.get(each.shard_id)))
    minimum = min(
        max(loads(shards, dict(zip((each.shard_id for each in shards), primaries, strict=True))).values())
        for primaries in itertools.product(*(each.hosts for each in shards))
    )
    assert max(loads(shards, changed).values()) == minimum
    assert balance_primaries(shards[::-1]) == changed


def test_one_switchover_restores_balance_after_a_failover() -> None:
    shards = [shard(1, "a", "b"), shard(2, "a", "b"), shard(3, "a", "c"), shard(4, "c", "b")]
    assert len(balance_primaries(shards)) == 1


def test_balanced_or_single_host_placement_is_unchanged() -> None:
    assert balance_primaries([shard(1, "a", "b"), shard(2, "b", "a"), shard(3, "a", "b")]) == {}
    assert balance_primaries([shard(1, "a", "a"), shard(2, "a", "a")]) == {}

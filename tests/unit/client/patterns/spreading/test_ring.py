"""Consistent hashing: keys are distributed evenly, and few move when the nodes change."""

from collections import Counter

import pytest

from pycluster.client.errors import UsageError
from pycluster.client.patterns import Ring

KEYS = [f"key:{number}" for number in range(100_000)]


@pytest.mark.parametrize("names", ["10.0.0.{}:7000", "cache-{}.internal:6379", "{}"])
def test_ring_load_imbalance_is_at_most_12_percent(names: str) -> None:
    ring = Ring([names.format(index) for index in range(10)])
    shares = Counter(map(ring.node, KEYS))
    assert len(shares) == 10
    assert max(shares.values()) <= 1.12 * len(KEYS) / 10


def test_adding_or_removing_a_node_remaps_only_its_own_keys() -> None:
    ring = Ring(["a", "b", "c", "d"])
    larger = ring.with_node("e")
    moved = {key for key in KEYS if ring.node(key) != larger.node(key)}
    assert moved == {key for key in KEYS if larger.node(key) == "e"}
    assert 0.15 < len(moved) / len(KEYS) < 0.25
    smaller = larger.without_node("e")
    assert [smaller.node(key) for key in KEYS[:1_000]] == [ring.node(key) for key in KEYS[:1_000]]


def test_placement_is_independent_of_node_order_and_stable_across_versions() -> None:
    ring, other = Ring("abc"), Ring("cab")
    assert [ring.node(key) for key in KEYS[:500]] == [other.node(key) for key in KEYS[:500]]
    # Changing this placement would invalidate every user's cache on upgrade.
    assert "".join(ring.node(key) for key in KEYS[:20]) == "cbbbbacbbbccccbaccaa"


def test_copies_go_to_distinct_nodes_starting_with_the_owner() -> None:
    ring = Ring(["a", "b", "c"])
    for key in KEYS[:200]:
        nodes = ring.nodes(key, 2)
        assert len(set(nodes)) == 2
        assert nodes[0] == ring.node(key)
        assert nodes[1] == ring.nodes(key, 3)[1]
        assert ring.without_node(nodes[0]).node(key) in ring.nodes(key, 3)[1:]
    assert sorted(ring.nodes("key", 7)) == ["a", "b", "c"]


def test_keys_are_distributed_in_proportion_to_weights() -> None:
    shares = Counter(map(Ring({"small": 1, "large": 3}).node, KEYS))
    assert shares["large"] / len(KEYS) == pytest.approx(0.75, abs=0.05)


def test_empty_ring_and_invalid_arguments_are_rejected() -> None:
    assert Ring[str]([]).nodes("key", 2) == []
    with pytest.raises(UsageError, match="no nodes"):
        Ring[str]([]).node("key")
    with pytest.raises(UsageError, match="at least 1"):
        Ring({"a": 0})
    with pytest.raises(UsageError, match="no node b"):
        Ring(["a"]).without_node("b")

import random
from typing import Any

import pytest

from pycluster.client.address import Address
from pycluster.client.options import ReadFrom
from pycluster.client.routing.slot_cache import (
    REFRESH_BACKOFF_MS_MAX,
    REFRESH_INTERVAL_MS,
    REFRESH_KNOWN_NODES_MAX,
    RefreshPolicy,
    Shard,
    SlotCache,
    SlotRange,
    parse_cluster_slots,
)

A, B, C, D = (Address("10.0.0.1", port) for port in (1, 2, 3, 4))
REPLY = [
    [0, 8_191, [b"10.0.0.1", 1, b"id-a", []], [b"10.0.0.1", 3, b"id-c", []]],
    [8_192, 16_383, [b"10.0.0.1", 2, b"id-b", []]],
]


def loaded(reply: Any = REPLY) -> SlotCache:
    cache = SlotCache()
    cache.replace(parse_cluster_slots(reply, source=A))
    return cache


def test_slot_ranges_map_each_slot_to_its_primary() -> None:
    cache = loaded()
    assert [cache.primary(slot) for slot in (0, 8_191, 8_192, 16_383)] == [A, A, B, B]
    assert (cache.primaries(), cache.replicas()) == ((A, B), (C,))


@pytest.mark.parametrize("host", [None, b""])
def test_empty_host_defaults_to_the_host_that_was_queried(host: bytes | None) -> None:
    cache = loaded([[0, 16_383, [host, 7, b"id"]]])
    assert cache.primary(5) == ("10.0.0.1", 7)


def test_slot_owner_is_kept_if_the_new_owners_host_is_unknown() -> None:
    cache = loaded()
    unknown = [[0, 16_383, [b"?", 7, b"id"], [b"10.0.0.1", 3, b"id"]]]
    cache.replace(parse_cluster_slots(unknown, source=D))
    assert (cache.primary(5), cache.primary(9_000), cache.primaries()) == (A, B, (A, B))
    assert loaded(unknown).primary(5) is None


def test_a_replica_with_an_unknown_host_is_left_out() -> None:
    assert loaded([[0, 16_383, [b"h", 1, b"id"], [b"?", 2, b"id"]]]).replicas() == ()


@pytest.mark.parametrize(
    "reply",
    [
        None,
        5,
        [5],
        [[0, 1]],
        [[0, 16_384, [b"h", 1]]],
        [[-1, 5, [b"h", 1]]],
        [[0, 1, [b"\xff", 1]]],
        [[0, 1, [5, 1]]],
    ],
)
def test_malformed_cluster_slots_reply_is_rejected(reply: Any) -> None:
    with pytest.raises(ValueError, match="CLUSTER SLOTS"):
        parse_cluster_slots(reply, source=A)


def test_uncovered_slot_has_no_node() -> None:
    cache = loaded([[0, 5, [b"h", 1]]])
    assert cache.primary(6) is None
    assert cache.pick_read_node(6, ReadFrom.ANY, random.Random(1)) is None


def test_moved_changes_one_slot_and_learns_a_new_node() -> None:
    cache = loaded()
    cache.apply_moved(100, B)
    cache.apply_moved(101, D)
    assert [cache.primary(slot) for slot in (99, 100, 101, 102)] == [A, B, D, A]
    assert cache.primaries() == (A, B, D)


def test_new_slot_map_overrides_moved_updates() -> None:
    cache = loaded()
    cache.apply_moved(100, D)
    cache.replace(parse_cluster_slots(REPLY, source=A))
    assert cache.primary(100) == A
    assert cache.primaries() == (A, B)


def test_standalone_server_owns_all_slots() -> None:
    cache = SlotCache()
    assert (cache.loaded, cache.sharded) == (False, True)
    cache.replace_with_standalone(D)
    assert (cache.loaded, cache.sharded) == (True, False)
    assert {cache.primary(slot) for slot in range(16_384)} == {D}


def test_read_node_follows_the_read_from_setting() -> None:
    cache, rng = loaded(), random.Random(1)
    assert {cache.pick_read_node(0, ReadFrom.PRIMARY, rng) for _ in range(20)} == {A}
    assert {cache.pick_read_node(0, ReadFrom.REPLICA, rng) for _ in range(20)} == {C}
    assert {cache.pick_read_node(0, ReadFrom.ANY, rng) for _ in range(50)} == {A, C}
    assert cache.pick_read_node(9_000, ReadFrom.REPLICA, rng) == B  # this shard has no replica


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize(
    ("zone", "read_from", "expected"),
    [
        ("b", ReadFrom.ANY, {2}),
        ("b", ReadFrom.REPLICA, {2}),
        ("b", ReadFrom.PRIMARY, {1}),
        ("a", ReadFrom.ANY, {1}),
        ("a", ReadFrom.REPLICA, {2, 3}),
        ("elsewhere", ReadFrom.ANY, {1, 2, 3}),
    ],
)
def test_reads_prefer_the_allowed_nodes_in_the_callers_zone(
    protocol: int, zone: str, read_from: ReadFrom, expected: set[int]
) -> None:
    def node(port: int, label: bytes) -> list[Any]:
        pair = [b"availability-zone", label]
        return [b"h", port, b"id", pair if protocol == 2 else {pair[0]: pair[1]}]

    cache, rng = SlotCache(), random.Random(1)
    cache.replace(parse_cluster_slots([[0, 5, node(1, b"a"), node(2, b"b"), [b"h", 3]]], source=A, zone=zone))
    picked = {cache.pick_read_node(0, read_from, rng) for _ in range(50)}
    assert picked == {Address("h", port) for port in expected}


def test_no_refresh_is_due_until_one_is_requested() -> None:
    assert not RefreshPolicy().is_due(10**9)


def test_refreshes_are_limited_to_one_per_interval() -> None:
    policy = RefreshPolicy()
    policy.request()
    assert policy.is_due(0)
    policy.finish(succeeded=True, now_ms=0)
    assert not policy.is_due(REFRESH_INTERVAL_MS)
    policy.request()
    assert not policy.is_due(REFRESH_INTERVAL_MS - 1)
    assert policy.is_due(REFRESH_INTERVAL_MS)


def test_failed_refresh_is_retried_with_exponential_backoff() -> None:
    policy, now_ms, pauses = RefreshPolicy(), 0, []
    policy.request()
    for _ in range(7):
        policy.finish(succeeded=False, now_ms=now_ms)
        pause_ms = next(ms for ms in range(1, 10_000) if policy.is_due(now_ms + ms))
        pauses.append(pause_ms)
        now_ms += pause_ms
    assert pauses == [400, 800, 1_600, 3_200, 3_200, 3_200, 3_200]
    assert pauses[-1] == REFRESH_BACKOFF_MS_MAX
    policy.finish(succeeded=True, now_ms=now_ms)
    policy.request()
    assert policy.is_due(now_ms + REFRESH_INTERVAL_MS)


def test_refresh_queries_the_redirect_target_first_and_the_seeds_last() -> None:
    policy = RefreshPolicy()
    policy.request(preferred=D)
    policy.request()
    order = policy.candidates([A, B], [C, A], random.Random(1))
    assert order[0] == D
    assert set(order[1:3]) == {A, B}
    assert order[3:] == [C]
    assert D not in policy.candidates([A], [], random.Random(1))


def test_refresh_queries_a_bounded_number_of_nodes() -> None:
    many = [Address("h", port) for port in range(1, 1_000)]
    assert len(RefreshPolicy().candidates(many, [], random.Random(1))) == REFRESH_KNOWN_NODES_MAX


def test_failover_candidate_is_a_replica_of_the_failed_primary():
    cache = SlotCache()
    primary, replica = Address("h", 1), Address("h", 2)
    cache.replace([SlotRange(0, 16_383, Shard(primary, (replica,)))])
    rng = random.Random(1)
    assert cache.failover_candidate(5, primary, rng) == replica
    assert cache.failover_candidate(5, replica, rng) is None
    cache.replace([SlotRange(0, 16_383, Shard(primary))])
    assert cache.failover_candidate(5, primary, rng) is None

"""Rebalancing plans are balanced, minimal and deterministic."""

import itertools
import random
from collections.abc import Sequence

import attrs
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pycluster.cluster.map.rebalancing import (
    UNIFORM_COSTS,
    NoRecipientError,
    Transfer,
    WeightedShard,
    plan_drain,
    rebalance,
)
from pycluster.cluster.slots import SLOT_COUNT, compress_to_ranges, split_evenly


def shard_id(number: int) -> str:
    return f"{number:040x}"


def even_shards(count: int, empty: int = 0) -> list[WeightedShard]:
    """Return `count` shards with evenly split slots, plus `empty` shards without slots."""
    with_slots = [
        WeightedShard(shard_id=shard_id(number), slots=(slots,))
        for number, slots in enumerate(split_evenly(count))
    ]
    return with_slots + [WeightedShard(shard_id=shard_id(count + number)) for number in range(empty)]


@st.composite
def clusters(draw: st.DrawFn, *, minimum: int = 1) -> list[WeightedShard]:
    """Generate shards with varying weights that together own all slots, in arbitrary ranges."""
    count = draw(st.integers(minimum, 6))
    cuts = sorted(draw(st.sets(st.integers(1, SLOT_COUNT - 1), max_size=12)))
    ranges = list(itertools.pairwise([0, *cuts, SLOT_COUNT]))
    owners = draw(st.lists(st.integers(0, count - 1), min_size=len(ranges), max_size=len(ranges)))
    weights = draw(st.lists(st.sampled_from([0.0, 0.5, 1.0, 1.0, 1.0, 3.0]), min_size=count, max_size=count))
    return [
        WeightedShard(
            shard_id=shard_id(number),
            slots=compress_to_ranges(
                slot
                for (start, end), owner in zip(ranges, owners, strict=True)
                if owner == number
                for slot in range(start, end)
            ),
            weight=weights[number] if any(weights) else 1.0,
        )
        for number in range(count)
    ]


def apply_transfers(shards: Sequence[WeightedShard], transfers: Sequence[Transfer]) -> list[WeightedShard]:
    """Return the shards after the transfers, checking that each source owns the slots it transfers."""
    held = {shard.shard_id: {slot for each in shard.slots for slot in each} for shard in shards}
    for transfer in transfers:
        slots = {slot for each in transfer.slots for slot in each}
        assert slots <= held[transfer.source]
        held[transfer.source] -= slots
        held[transfer.target] |= slots
    return [attrs.evolve(shard, slots=compress_to_ranges(held[shard.shard_id])) for shard in shards]


def count(shard: WeightedShard) -> int:
    return sum(map(len, shard.slots))


def cost(shard: WeightedShard, costs: Sequence[int]) -> int:
    return sum(costs[slot] for each in shard.slots for slot in each)


@given(clusters())
@settings(max_examples=25)
def test_rebalance_meets_each_quota_and_moves_the_fewest_slots(shards: list[WeightedShard]) -> None:
    transfers = rebalance(shards)
    result = apply_transfers(shards, transfers)
    weights = sum(shard.weight for shard in shards)
    quotas = [SLOT_COUNT * shard.weight / weights for shard in shards]
    assert all(abs(count(shard) - quota) < 1 for shard, quota in zip(result, quotas, strict=True))
    possible = itertools.product(*({int(quota), -int(-quota // 1)} for quota in quotas))
    minimum = min(
        sum(max(count(shard) - share, 0) for shard, share in zip(shards, shares, strict=True))
        for shares in possible
        if sum(shares) == SLOT_COUNT
    )
    assert sum(transfer.slot_count for transfer in transfers) == minimum
    assert rebalance(result) == ()


@given(clusters(), st.integers(0, 99))
@settings(max_examples=15)
def test_rebalance_plan_is_independent_of_shard_order(shards: list[WeightedShard], seed: int) -> None:
    shuffled = random.Random(seed).sample(shards, len(shards))
    assert rebalance(shuffled) == rebalance(shards)


@given(clusters(minimum=2), st.integers(1, 5))
@settings(max_examples=25)
def test_drain_moves_only_the_slots_of_the_drained_shards(shards: list[WeightedShard], leaving: int) -> None:
    shards = [attrs.evolve(shard, weight=1.0) for shard in shards]
    drained = [shard.shard_id for shard in shards[: min(leaving, len(shards) - 1)]]
    result = apply_transfers(shards, transfers := plan_drain(shards, drained))
    assert not any(count(shard) for shard in result if shard.shard_id in drained)
    assert {transfer.source for transfer in transfers} <= {*drained}
    # A shard that received slots ends up with at most one more than the smallest remaining shard.
    remaining = [
        (count(new), count(old))
        for old, new in zip(shards, result, strict=True)
        if old.shard_id not in drained
    ]
    grown = [new for new, old in remaining if new > old]
    assert max(grown, default=0) <= min(new for new, _ in remaining) + 1


@given(clusters(minimum=2), st.integers(0, 99))
@settings(max_examples=15)
def test_cost_based_rebalance_never_increases_the_imbalance(shards: list[WeightedShard], seed: int) -> None:
    rng = random.Random(seed)
    shards = [attrs.evolve(shard, weight=1.0) for shard in shards]
    costs = [rng.choice([1, 1, 2, 5, 40]) for _ in range(SLOT_COUNT)]
    costs[rng.randrange(SLOT_COUNT)] = 30_000
    share = sum(costs) / len(shards)
    result = apply_transfers(shards, rebalance(shards, costs))
    imbalance = [sum(abs(cost(shard, costs) - share) for shard in each) for each in (shards, result)]
    assert imbalance[1] <= imbalance[0]
    assert rebalance(result, costs) == ()


def test_scaling_from_three_to_five_shards_moves_only_surplus_slots() -> None:
    shards = even_shards(3, empty=2)
    transfers = rebalance(shards)
    assert sum(transfer.slot_count for transfer in transfers) == SLOT_COUNT * 2 // 5
    assert {transfer.target for transfer in transfers} == {shard_id(3), shard_id(4)}
    # Ranges stay contiguous, which keeps the clients' slot map short.
    assert sum(len(shard.slots) for shard in apply_transfers(shards, transfers)) <= 3 + 4


def test_hot_slot_moves_alone_to_the_least_loaded_shard() -> None:
    costs = [1] * SLOT_COUNT
    costs[100] = costs[200] = SLOT_COUNT
    transfers = rebalance(even_shards(2), costs, tolerance=0.02)
    assert [(transfer.source, transfer.target) for transfer in transfers] == [(shard_id(0), shard_id(1))]
    assert transfers[0].slot_count == 1


def test_imbalance_within_the_tolerance_moves_nothing() -> None:
    costs = [1] * SLOT_COUNT
    costs[0] = 150
    assert rebalance(even_shards(2), costs, tolerance=0.02) == ()
    assert rebalance(even_shards(2), costs) != ()


def test_plan_without_a_recipient_shard_is_rejected() -> None:
    with pytest.raises(NoRecipientError):
        rebalance([attrs.evolve(shard, weight=0.0) for shard in even_shards(3)])
    with pytest.raises(NoRecipientError):
        plan_drain(even_shards(1), [shard_id(0)], UNIFORM_COSTS)

"""Plans slot rebalancing. Plans are deterministic and move as few slots as possible.

Each shard gets a weighted share of the total cost. The cost of a slot is 1, its number of keys, or its
measured load.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
lazy from fractions import Fraction

import attrs
from attrs.validators import ge

from pycluster.cluster.slots import SLOT_COUNT, SlotRange, compress_to_ranges, from_bitset, to_bitset
from pycluster.cluster.view import ShardId, is_counter
from pycluster.cluster.wire import LATER

UNIFORM_COSTS: Sequence[int] = (1,) * SLOT_COUNT
"""The same cost for every slot."""
HOT_SLOT_FACTOR = 8
"""A slot that costs more than this multiple of the average is moved individually. Other slots move together
with their neighbours, which keeps the number of ranges per shard low.
"""


PASSES_MAX = 8


@attrs.frozen(kw_only=True)
class WeightedShard:
    """A shard with its slots. `weight` is its share relative to the other shards; 0 means no slots."""

    shard_id: ShardId
    slots: tuple[SlotRange, ...] = ()
    weight: float = attrs.field(default=1.0, validator=ge(0))


@attrs.frozen(kw_only=True)
class Transfer:
    """Slots that move from one shard to another.

    With `bytes_max`, the migration fails if the keys are larger, or if the target would have to evict keys.
    """

    source: ShardId
    target: ShardId
    slots: tuple[SlotRange, ...]
    bytes_max: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})

    @property
    def slot_count(self) -> int:
        return sum(map(len, self.slots))


class NoRecipientError(ValueError):
    """No remaining shard can receive the slots."""


def rebalance(
    shards: Collection[WeightedShard], costs: Sequence[int] = UNIFORM_COSTS, *, tolerance: float = 0.0
) -> tuple[Transfer, ...]:
    """Plan the transfers that give each shard its share.

    With uniform costs, the shares are exact and no other plan moves fewer slots.

    Args:
        shards: All shards that may own slots.
        costs: The non-negative cost of each slot.
        tolerance: Nothing moves while every shard is within this fraction of its share, because measured
            costs are never exactly even.

    Raises:
        NoRecipientError: all weights are 0.
    """
    planned = list(shards)
    # A shard that receives a hot slot may exceed its share, and sheds other slots in the next pass.
    for _ in range(PASSES_MAX):
        if not (transfers := _plan_pass(planned, costs, tolerance)):
            break
        planned = _apply_transfers(planned, transfers)
    return _transfers_between(shards, planned)


def _plan_pass(
    shards: Collection[WeightedShard], costs: Sequence[int], tolerance: float
) -> tuple[Transfer, ...]:
    """Plan one pass, in which each shard either donates or receives slots."""
    held = _shard_costs(shards, costs)
    shares = _weighted_shares(shards, held, sum(held.values()))
    leaving = [shard for shard in shards if not shard.weight]
    is_even = all(abs(held[each] - share) <= tolerance * share for each, share in shares.items())
    if is_even and not any(shard.slots for shard in leaving):
        return ()
    deficits = {each: share - held[each] for each, share in shares.items() if share > held[each]}
    assigner = _SlotAssigner(costs, deficits)
    for shard in _sorted_by_cost(leaving, held):
        assigner.donate_all(shard)
    above_share = [
        shard for shard in shards if shard.weight and held[shard.shard_id] > shares[shard.shard_id]
    ]
    for shard in _sorted_by_cost(above_share, held):
        assigner.donate(shard, held[shard.shard_id] - shares[shard.shard_id])
    return assigner.transfers()


def plan_drain(
    shards: Collection[WeightedShard], leaving: Collection[ShardId], costs: Sequence[int] = UNIFORM_COSTS
) -> tuple[Transfer, ...]:
    """Plan the transfers that drain all slots from the `leaving` shards.

    The other shards keep their slots, and the least loaded one receives the most.

    Raises:
        NoRecipientError: no other shard can receive slots.
    """
    held = _shard_costs(shards, costs)
    donors = [shard for shard in shards if shard.shard_id in leaving]
    recipients = [shard for shard in shards if shard.shard_id not in leaving]
    offered = sum(held[shard.shard_id] for shard in donors)
    while True:
        shares = _weighted_shares(
            recipients, held, offered + sum(held[shard.shard_id] for shard in recipients)
        )
        below_share = [shard for shard in recipients if held[shard.shard_id] <= shares[shard.shard_id]]
        if len(below_share) == len(recipients):
            break
        # A shard above its share keeps its slots and receives none; the shares are recomputed for the rest.
        recipients = below_share
    assigner = _SlotAssigner(costs, {each: share - held[each] for each, share in shares.items()})
    for shard in _sorted_by_cost(donors, held):
        assigner.donate_all(shard)
    return assigner.transfers()


class _SlotAssigner:
    """Assigns slots to the shards that are below their share."""

    def __init__(self, costs: Sequence[int], deficits: Mapping[ShardId, int]) -> None:
        self._costs = costs
        self._deficits = dict(deficits)
        self._recipient: ShardId | None = None
        self._moved: dict[tuple[ShardId, ShardId], list[int]] = {}

    def donate_all(self, shard: WeightedShard) -> None:
        """Reassign all slots of a shard."""
        for slot in self._slots_in_move_order(shard):
            recipient = self._next_recipient(self._costs[slot]) or max(
                self._deficits, key=lambda each: (self._deficits[each], each)
            )
            self._move(slot, shard.shard_id, recipient)

    def donate(self, shard: WeightedShard, surplus: int) -> None:
        """Reassign slots with a total cost as close to `surplus` as possible."""
        for slot in self._slots_in_move_order(shard):
            cost = self._costs[slot]
            if cost and 2 * surplus >= cost and (recipient := self._next_recipient(cost)) is not None:
                self._move(slot, shard.shard_id, recipient)
                surplus -= cost

    def transfers(self) -> tuple[Transfer, ...]:
        """Return the transfers planned so far."""
        return _sorted_by_size(
            Transfer(source=source, target=target, slots=compress_to_ranges(slots))
            for (source, target), slots in self._moved.items()
        )

    def _next_recipient(self, cost: int) -> ShardId | None:
        """Return the previous recipient while this slot brings that recipient closer to its share, otherwise
        the shard with the largest deficit. None if the slot brings no shard closer.
        """
        if self._recipient is None or 2 * self._deficits[self._recipient] < max(cost, 1):
            self._recipient = max(self._deficits, key=lambda each: (self._deficits[each], each), default=None)
        if self._recipient is None or 2 * self._deficits[self._recipient] < max(cost, 1):
            return None
        return self._recipient

    def _move(self, slot: int, source: ShardId, target: ShardId) -> None:
        self._deficits[target] -= self._costs[slot]
        self._moved.setdefault((source, target), []).append(slot)

    def _slots_in_move_order(self, shard: WeightedShard) -> Iterator[int]:
        """Yield a shard's hot slots, hottest first, and then its other slots in descending order."""
        slots = [slot for each in shard.slots for slot in each]
        hot_cost = HOT_SLOT_FACTOR * sum(self._costs) / SLOT_COUNT
        hot = [slot for slot in slots if self._costs[slot] > hot_cost]
        yield from sorted(hot, key=lambda slot: (-self._costs[slot], slot))
        yield from (slot for slot in reversed(slots) if self._costs[slot] <= hot_cost)


def _apply_transfers(shards: Iterable[WeightedShard], transfers: Iterable[Transfer]) -> list[WeightedShard]:
    """Return the shards with all `transfers` applied."""
    held = {shard.shard_id: to_bitset(shard.slots) for shard in shards}
    for transfer in transfers:
        moved = to_bitset(transfer.slots)
        held[transfer.source] ^= moved
        held[transfer.target] |= moved
    return [attrs.evolve(shard, slots=from_bitset(held[shard.shard_id])) for shard in shards]


def _transfers_between(
    before: Iterable[WeightedShard], after: Iterable[WeightedShard]
) -> tuple[Transfer, ...]:
    """Return the transfers that turn the slot assignment `before` into `after`."""
    held = {shard.shard_id: to_bitset(shard.slots) for shard in before}
    wanted = {shard.shard_id: to_bitset(shard.slots) for shard in after}
    return _sorted_by_size(
        Transfer(source=source, target=target, slots=from_bitset(moved))
        for source, slots in held.items()
        for target, others in wanted.items()
        if source != target and (moved := slots & others)
    )


def _sorted_by_size(transfers: Iterable[Transfer]) -> tuple[Transfer, ...]:
    return tuple(sorted(transfers, key=lambda each: (-each.slot_count, each.source, each.target)))


def _shard_costs(shards: Iterable[WeightedShard], costs: Sequence[int]) -> dict[ShardId, int]:
    return {
        shard.shard_id: sum(sum(costs[each.start : each.end + 1]) for each in shard.slots) for shard in shards
    }


def _weighted_shares(
    shards: Collection[WeightedShard], held: Mapping[ShardId, int], total: int
) -> dict[ShardId, int]:
    """Divide `total` into integer shares by weight. When rounding, prefer to round up for shards that already
    hold more than their rounded-down quota.
    """
    weights = sum(Fraction(shard.weight) for shard in shards)
    if not weights:
        raise NoRecipientError("no remaining shard can receive the slots")
    quotas = {shard.shard_id: total * Fraction(shard.weight) / weights for shard in shards}
    shares = {shard_id: int(quota) for shard_id, quota in quotas.items()}
    uneven = [shard_id for shard_id, quota in quotas.items() if quota != shares[shard_id]]
    uneven.sort(key=lambda each: (held[each] <= shares[each], shares[each] - quotas[each], -held[each], each))
    for shard_id in uneven[: total - sum(shares.values())]:
        shares[shard_id] += 1
    return shares


def _sorted_by_cost(shards: Iterable[WeightedShard], held: Mapping[ShardId, int]) -> list[WeightedShard]:
    """Sort donor shards by descending cost, with ties broken by id so that the input order does not
    matter.
    """
    return sorted(shards, key=lambda shard: (-held[shard.shard_id], shard.shard_id))

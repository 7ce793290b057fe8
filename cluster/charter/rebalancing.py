"""Plans which slots have to move so that each shard has its share: as few as possible, and always the same
ones.

The shares are of a cost that every slot has: one for each slot, its number of keys, or its measured load.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

import attrs
from attrs.validators import ge

from pycluster.cluster.slots import SLOT_COUNT, SlotRange, bits_of, compress, ranges_of
from pycluster.cluster.view import ShardId

ALIKE: Sequence[int] = (1,) * SLOT_COUNT
"""The same cost for every slot."""
HOT = 8
"""A slot that costs this many times the average moves by itself; others move with their neighbours, so that
the slots of a shard stay in few ranges."""


PASSES_MAX = 8


@attrs.frozen(kw_only=True)
class WeightedShard:
    """A shard with its slots; ``weight`` is its share relative to the others', 0 if it is to have none."""

    shard_id: ShardId
    slots: tuple[SlotRange, ...] = ()
    weight: float = attrs.field(default=1.0, validator=ge(0))


@attrs.frozen(kw_only=True)
class Transfer:
    """Slots that move from one shard to another."""

    source: ShardId
    target: ShardId
    slots: tuple[SlotRange, ...]

    @property
    def slot_count(self) -> int:
        """The number of slots."""
        return sum(map(len, self.slots))


class NoTakerError(ValueError):
    """No shard is left that could take the slots."""


def rebalance(
    shards: Collection[WeightedShard], costs: Sequence[int] = ALIKE, *, tolerance: float = 0.0
) -> tuple[Transfer, ...]:
    """Plan the transfers that give each shard its share.

    With equal costs, shares are exact and no other plan moves fewer slots.

    Args:
        shards: All shards that may have slots.
        costs: Of each slot, 0 or more.
        tolerance: Nothing moves while every shard is within this part of its share, as measured costs are
            never quite even.
    Raises:
        NoTakerError: all weights are 0.
    """
    planned = list(shards)
    # A shard that takes a hot slot may have too much then, and gives others away in the next pass.
    for _ in range(PASSES_MAX):
        if not (transfers := _plan(planned, costs, tolerance)):
            break
        planned = _after(planned, transfers)
    return _between(shards, planned)


def _plan(shards: Collection[WeightedShard], costs: Sequence[int], tolerance: float) -> tuple[Transfer, ...]:
    """One pass, in which each shard either gives or takes."""
    held = _held(shards, costs)
    shares = _shares(shards, held, sum(held.values()))
    leaving = [shard for shard in shards if not shard.weight]
    is_even = all(abs(held[each] - share) <= tolerance * share for each, share in shares.items())
    if is_even and not any(shard.slots for shard in leaving):
        return ()
    needs = {each: share - held[each] for each, share in shares.items() if share > held[each]}
    deal = _Deal(costs, needs)
    for shard in _in_order(leaving, held):
        deal.give_all(shard)
    rest = [shard for shard in shards if shard.weight and held[shard.shard_id] > shares[shard.shard_id]]
    for shard in _in_order(rest, held):
        deal.give(shard, held[shard.shard_id] - shares[shard.shard_id])
    return deal.transfers()


def vacate(
    shards: Collection[WeightedShard], leaving: Collection[ShardId], costs: Sequence[int] = ALIKE
) -> tuple[Transfer, ...]:
    """Plan the transfers that leave some shards without slots. The others keep theirs, and the one with the
    least gets most.

    Raises:
        NoTakerError: there are no others.
    """
    held = _held(shards, costs)
    givers = [shard for shard in shards if shard.shard_id in leaving]
    takers = [shard for shard in shards if shard.shard_id not in leaving]
    offered = sum(held[shard.shard_id] for shard in givers)
    while True:
        shares = _shares(takers, held, offered + sum(held[shard.shard_id] for shard in takers))
        less = [shard for shard in takers if held[shard.shard_id] <= shares[shard.shard_id]]
        if len(less) == len(takers):
            break
        # A shard with more than its share keeps that, and the others share what is left.
        takers = less
    deal = _Deal(costs, {each: share - held[each] for each, share in shares.items()})
    for shard in _in_order(givers, held):
        deal.give_all(shard)
    return deal.transfers()


class _Deal:
    """Deals slots out to the shards that need them."""

    def __init__(self, costs: Sequence[int], needs: Mapping[ShardId, int]) -> None:
        self._costs = costs
        self._needs = dict(needs)
        self._taker: ShardId | None = None
        self._moved: dict[tuple[ShardId, ShardId], list[int]] = {}

    def give_all(self, shard: WeightedShard) -> None:
        """Give all slots of a shard away."""
        for slot in self._in_order(shard):
            taker = self._next_taker(self._costs[slot]) or max(
                self._needs, key=lambda each: (self._needs[each], each)
            )
            self._move(slot, shard.shard_id, taker)

    def give(self, shard: WeightedShard, surplus: int) -> None:
        """Give as much as a shard has too much of, as exactly as whole slots can."""
        for slot in self._in_order(shard):
            cost = self._costs[slot]
            if cost and 2 * surplus >= cost and (taker := self._next_taker(cost)) is not None:
                self._move(slot, shard.shard_id, taker)
                surplus -= cost

    def transfers(self) -> tuple[Transfer, ...]:
        """All transfers so far."""
        return _in_size_order(
            Transfer(source=source, target=target, slots=compress(slots))
            for (source, target), slots in self._moved.items()
        )

    def _next_taker(self, cost: int) -> ShardId | None:
        """The last taker as long as that brings it nearer to its share, then the one that needs most."""
        if self._taker is None or 2 * self._needs[self._taker] < max(cost, 1):
            self._taker = max(self._needs, key=lambda each: (self._needs[each], each), default=None)
        if self._taker is None or 2 * self._needs[self._taker] < max(cost, 1):
            return None
        return self._taker

    def _move(self, slot: int, source: ShardId, target: ShardId) -> None:
        self._needs[target] -= self._costs[slot]
        self._moved.setdefault((source, target), []).append(slot)

    def _in_order(self, shard: WeightedShard) -> Iterator[int]:
        """The hot slots of a shard, the hottest first, and then the others from the end."""
        slots = [slot for each in shard.slots for slot in each]
        hot_cost = HOT * sum(self._costs) / SLOT_COUNT
        hot = [slot for slot in slots if self._costs[slot] > hot_cost]
        yield from sorted(hot, key=lambda slot: (-self._costs[slot], slot))
        yield from (slot for slot in reversed(slots) if self._costs[slot] <= hot_cost)


def _after(shards: Iterable[WeightedShard], transfers: Iterable[Transfer]) -> list[WeightedShard]:
    """The shards as they are after all transfers."""
    held = {shard.shard_id: bits_of(shard.slots) for shard in shards}
    for transfer in transfers:
        moved = bits_of(transfer.slots)
        held[transfer.source] ^= moved
        held[transfer.target] |= moved
    return [attrs.evolve(shard, slots=ranges_of(held[shard.shard_id])) for shard in shards]


def _between(before: Iterable[WeightedShard], after: Iterable[WeightedShard]) -> tuple[Transfer, ...]:
    """The transfers that turn the shards ``before`` into those ``after``."""
    held = {shard.shard_id: bits_of(shard.slots) for shard in before}
    wanted = {shard.shard_id: bits_of(shard.slots) for shard in after}
    return _in_size_order(
        Transfer(source=source, target=target, slots=ranges_of(moved))
        for source, slots in held.items()
        for target, others in wanted.items()
        if source != target and (moved := slots & others)
    )


def _in_size_order(transfers: Iterable[Transfer]) -> tuple[Transfer, ...]:
    return tuple(sorted(transfers, key=lambda each: (-each.slot_count, each.source, each.target)))


def _held(shards: Iterable[WeightedShard], costs: Sequence[int]) -> dict[ShardId, int]:
    return {
        shard.shard_id: sum(sum(costs[each.start : each.end + 1]) for each in shard.slots) for shard in shards
    }


def _shares(shards: Collection[WeightedShard], held: Mapping[ShardId, int], total: int) -> dict[ShardId, int]:
    """Divide a total into whole parts by weight. A shard that has more than its rounded-down quota gets the
    rounded-up one."""
    # Imported late: it brings decimal along, and nodes load this module for its records only.
    from fractions import Fraction

    weights = sum(Fraction(shard.weight) for shard in shards)
    if not weights:
        raise NoTakerError("no shard is left that could have the slots")
    quotas = {shard.shard_id: total * Fraction(shard.weight) / weights for shard in shards}
    shares = {shard_id: int(quota) for shard_id, quota in quotas.items()}
    uneven = [shard_id for shard_id, quota in quotas.items() if quota != shares[shard_id]]
    uneven.sort(key=lambda each: (held[each] <= shares[each], shares[each] - quotas[each], -held[each], each))
    for shard_id in uneven[: total - sum(shares.values())]:
        shares[shard_id] += 1
    return shares


def _in_order(shards: Iterable[WeightedShard], held: Mapping[ShardId, int]) -> list[WeightedShard]:
    """The shards that give, the one with the most first, whatever order they came in."""
    return sorted(shards, key=lambda shard: (-held[shard.shard_id], shard.shard_id))

"""Of which slots an image has all keys, judged by looks at its shard before and after it began; no I/O.

The keys of an open slot are at two nodes, and go from its owner to the other one. So an image of the owner,
and a *later* one of the other node, have all of them together, unless some went back in between.
"""

from collections.abc import Mapping, Sequence
from typing import Self

import attrs

from pycluster.client import Address
from pycluster.transfer.backup.manifest import Part
from pycluster.transfer.holding import Holding, Peer, slots_text


@attrs.frozen(kw_only=True)
class Traffic:
    """How often one process of a node has sent keys by MIGRATE, and received one."""

    run_id: str = ""
    sent: str = ""
    received: str = ""

    @classmethod
    def of(cls, facts: Mapping[str, str]) -> Self:
        """From the sections ``server`` and ``commandstats`` of INFO."""
        return cls(
            run_id=facts.get("run_id", ""),
            sent=facts.get("cmdstat_migrate", "").partition(",")[0],
            received=facts.get("cmdstat_restore-asking", "").partition(",")[0],
        )

    def has_kept_keys(self, before: "Traffic") -> bool:
        """Whether no key has left the node since then."""
        return (self.run_id, self.sent) == (before.run_id, before.sent)


@attrs.frozen
class Look:
    """A primary at one moment."""

    holding: Holding
    traffic: Traffic


@attrs.frozen
class Opening:
    """Open slots as bits, the node that has a part of their keys, and its traffic before any was copied."""

    slots: int
    peer: Peer
    address: Address
    traffic: Traffic


@attrs.frozen(kw_only=True)
class Image:
    """A dump file that is written.

    Attributes:
        part: what is said of it, if no slots count in it.
        sizes: how many keys its shard had in the slots that it was taken for.
        keys_total: how many in all.
        slots: those that it has all keys of, or all that were asked for, as bits.
        openings: slots that count in it once another node's keys are copied too.
    """

    part: Part
    sizes: Mapping[int, int]
    keys_total: int
    slots: int
    openings: Sequence[Opening] = ()

    def part_of(self, slots: int, open_slots: int = 0) -> Part:
        """What is said of it if these slots count; of the open ones, another file has more keys."""
        keys = self.part.keys + sum(count for slot, count in self.sizes.items() if slots >> slot & 1)
        return attrs.evolve(
            self.part,
            slots=slots_text(slots),
            open_slots=slots_text(open_slots),
            keys=keys,
            memory_bytes=self.part.memory_bytes * keys // max(self.keys_total, keys, 1),
        )


def whole_slots(before: Look, after: Look) -> int:
    """The slots that had all their keys at a primary for all the time between two looks, as bits."""
    return 0 if _may_have_come_back(before, after) else before.holding.whole & after.holding.whole


def open_slots(before: Look, after: Look) -> dict[Peer, int]:
    """The slots that were open for all that time, by the node that has their other keys."""
    return {
        peer: both
        for peer, slots in before.holding.leaving.items()
        if (both := slots & after.holding.leaving.get(peer, 0))
    }


def _may_have_come_back(before: Look, after: Look) -> bool:
    """Whether keys may have been away in between, though their slot looks as it did."""
    old, new = before.traffic, after.traffic
    if old.run_id != new.run_id or (old.sent != new.sent and old.received != new.received):
        return True
    # It has got slots, and has the same as before.
    return before.holding.epoch != after.holding.epoch and before.holding.slots == after.holding.slots

"""Determines which slots a snapshot fully covers, from the shard's state before and after it started. No I/O.

The keys of an open (migrating) slot are split between two nodes and move from the owner to the importing
node. A snapshot of the owner plus a *later* snapshot of the importing node therefore contain all keys, unless
some were migrated back in between.
"""

from collections.abc import Mapping, Sequence
from typing import Self

import attrs

from pycluster.client import Address
from pycluster.transfer.backup.manifest import Part
from pycluster.transfer.backup.open_slot_keys import KeysBySlot
from pycluster.transfer.slot_ownership import Peer, SlotOwnership, format_slot_bitmap


@attrs.frozen(kw_only=True)
class MigrationCounters:
    """The MIGRATE (sent) and RESTORE-ASKING (received) call counts of one node incarnation."""

    run_id: str = ""
    sent: str = ""
    received: str = ""

    @classmethod
    def from_info(cls, info: Mapping[str, str]) -> Self:
        """Build from the ``server`` and ``commandstats`` sections of INFO."""
        return cls(
            run_id=info.get("run_id", ""),
            sent=info.get("cmdstat_migrate", "").partition(",")[0],
            received=info.get("cmdstat_restore-asking", "").partition(",")[0],
        )

    def sent_no_keys_since(self, before: MigrationCounters) -> bool:
        """Return whether the node has neither restarted nor migrated a key away since `before`."""
        return (self.run_id, self.sent) == (before.run_id, before.sent)


@attrs.frozen
class PrimaryState:
    """A primary's slots and migration counters at one point in time."""

    ownership: SlotOwnership
    counters: MigrationCounters


@attrs.frozen
class MigratingSlots:
    """A bitmap of migrating slots, the importing node, and its migration counters from before the copy."""

    slots: int
    peer: Peer
    address: Address
    counters: MigrationCounters


@attrs.frozen(kw_only=True)
class Snapshot:
    """A snapshot that has been written as an RDB file.

    Attributes:
        part: its manifest entry, before any slots are attributed to it.
        slot_key_counts: the shard's key count in each requested slot.
        keys_total: the shard's total key count.
        slots: a bitmap of the requested slots that the snapshot fully covers.
        migrations: migrating slots, which are covered once the importing node's keys are copied too.
        open_slot_keys: the file's keys in migrating slots; empty if they are unknown.
    """

    part: Part
    slot_key_counts: Mapping[int, int]
    keys_total: int
    slots: int
    migrations: Sequence[MigratingSlots] = ()
    open_slot_keys: KeysBySlot = attrs.field(factory=dict)

    def without_keys_of(self, owners: Sequence[Snapshot]) -> Self:
        """Stop counting the keys of an importing node that their owners' snapshots also contain."""
        counts = dict(self.slot_key_counts)
        for slot, keys in self.open_slot_keys.items():
            counts[slot] = len(keys.difference(*(each.open_slot_keys.get(slot, ()) for each in owners)))
        return attrs.evolve(self, slot_key_counts=counts)

    def manifest_part(self, slots: int, open_slots: int = 0) -> Part:
        """Return the manifest entry for covering `slots`. Another file holds more keys for `open_slots`."""
        keys = self.part.keys + sum(
            count for slot, count in self.slot_key_counts.items() if slots >> slot & 1
        )
        return attrs.evolve(
            self.part,
            slots=format_slot_bitmap(slots),
            open_slots=format_slot_bitmap(open_slots),
            keys=keys,
            memory_bytes=self.part.memory_bytes * keys // max(self.keys_total, keys, 1),
            saved_bytes=self.part.saved_bytes * keys // max(self.keys_total, keys, 1),
        )


def covered_slots(before: PrimaryState, after: PrimaryState) -> int:
    """Return a bitmap of the slots whose keys were all on the primary throughout the two observations."""
    return (
        0
        if _may_have_migrated_back(before, after)
        else before.ownership.stable_slots & after.ownership.stable_slots
    )


def open_slots(before: PrimaryState, after: PrimaryState) -> dict[Peer, int]:
    """Return the slots that were migrating at both observations, keyed by importing node."""
    return {
        peer: both
        for peer, slots in before.ownership.migrating.items()
        if (both := slots & after.ownership.migrating.get(peer, 0))
    }


def _may_have_migrated_back(before: PrimaryState, after: PrimaryState) -> bool:
    """Return whether keys may have been migrated away and back, leaving the slot state unchanged."""
    old, new = before.counters, after.counters
    if old.run_id != new.run_id or (old.sent != new.sent and old.received != new.received):
        return True
    # A new epoch means that the primary gained slots. If its slots are the same as before, they left and came
    # back.
    return before.ownership.epoch != after.ownership.epoch and before.ownership.slots == after.ownership.slots

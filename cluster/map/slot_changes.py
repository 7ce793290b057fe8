"""Cluster map changes to slot ownership and slot migrations.

An *import* is an atomic migration between the current primaries of two shards; it is aborted if either
primary is replaced. An *open* slot is one that a tool migrates key by key with `CLUSTER SETSLOT`.
"""

from itertools import count

import attrs

from pycluster.cluster.map.changes import ChangeRejectedError, RecordLoss, with_shard
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.slots import SlotRange, from_bitset, lowest_slot, normalize_ranges, to_bitset
from pycluster.cluster.view import OpenSlot, ShardId, SlotImport

IMPORT_IDS_PER_MAP_VERSION = 2**20
"""An import's id is this constant multiplied by the import's starting map version, plus a counter. Ids are
never reused.
"""


@attrs.frozen(kw_only=True)
class BeginImport:
    """Start importing slots into a shard from `source`, which must own all of them."""

    shard_id: ShardId
    source: ShardId
    slots: tuple[SlotRange, ...]

    def apply(self, draft: ClusterMap) -> ClusterMap:
        target, source = _find_shard(draft, self.shard_id), _find_shard(draft, self.source)
        if target.primary is None or source.primary is None:
            raise ChangeRejectedError("the source or target shard has no primary")
        if any(each.source == self.source for each in target.imports):
            raise ChangeRejectedError("a migration between these two shards is already in progress")
        if not self.slots:
            raise ChangeRejectedError("there are no slots to migrate")
        taken = {each.import_id for shard in draft.shards for each in shard.imports}
        import_ids = count(draft.version * IMPORT_IDS_PER_MAP_VERSION)
        slot_import = SlotImport(
            import_id=next(import_id for import_id in import_ids if import_id not in taken),
            pause_version=draft.version,
            source=self.source,
            slots=normalize_ranges(self.slots),
        )
        return with_shard(draft, attrs.evolve(target, imports=(*target.imports, slot_import)))


@attrs.frozen(kw_only=True)
class ResumeImportSource:
    """Resume writes to the migrating slots at the source. The import continues."""

    shard_id: ShardId
    import_id: int

    def apply(self, draft: ClusterMap) -> ClusterMap:
        shard = _find_shard(draft, self.shard_id)
        known = _find_import(shard, self.import_id)
        resumed = attrs.evolve(known, pause_version=draft.version)
        imports = tuple(resumed if each is known else each for each in shard.imports)
        return with_shard(draft, attrs.evolve(shard, imports=imports))


@attrs.frozen(kw_only=True)
class AbortImport:
    """Abort an import: the source keeps the slots, and the target discards the keys that it has received."""

    shard_id: ShardId
    import_id: int

    def apply(self, draft: ClusterMap) -> ClusterMap:
        shard = _find_shard(draft, self.shard_id)
        return with_shard(draft, _without_import(shard, _find_import(shard, self.import_id)))


@attrs.frozen(kw_only=True)
class CompleteImport:
    """Complete an import by transferring its slots to the target.

    `pause_version` identifies the write pause during which the source saw that the target had caught up.
    """

    shard_id: ShardId
    import_id: int
    pause_version: int

    def apply(self, draft: ClusterMap) -> ClusterMap:
        target = _find_shard(draft, self.shard_id)
        moved = _find_import(target, self.import_id)
        if moved.pause_version != self.pause_version:
            raise ChangeRejectedError(
                f"the source of import {self.import_id} resumed writes in version {moved.pause_version}"
            )
        source = _find_shard(draft, moved.source)
        # Remove the import first: while it exists, its slots must belong to the source.
        draft = with_shard(draft, _without_import(target, moved))
        draft = with_shard(
            draft, _with_slots(source, to_bitset(source.slots) & ~to_bitset(moved.slots), draft)
        )
        draft = RecordLoss(shard_id=self.shard_id, loss=source.last_loss).apply(draft)
        target = draft.shards_by_id[self.shard_id]
        return with_shard(draft, _with_slots(target, to_bitset((*target.slots, *moved.slots)), draft))


@attrs.frozen(kw_only=True)
class AssignSlots:
    """Assign slots to a shard.

    Each slot must be unassigned, or be open as IMPORTING in that shard after a tool has moved its keys there.
    """

    shard_id: ShardId
    slots: tuple[SlotRange, ...]

    def apply(self, draft: ClusterMap) -> ClusterMap:
        target, wanted = _find_shard(draft, self.shard_id), to_bitset(self.slots)
        opened = to_bitset(SlotRange(each.slot, each.slot) for each in target.open_slots if each.is_import)
        for shard in draft.shards:
            taken = to_bitset(shard.slots) & wanted
            if busy := taken & ~opened:
                raise ChangeRejectedError(f"Slot {lowest_slot(busy)} is already busy")
            if taken:
                draft = with_shard(draft, _with_slots(shard, to_bitset(shard.slots) & ~taken, draft))
                draft = RecordLoss(shard_id=self.shard_id, loss=shard.last_loss).apply(draft)
        target = draft.shards_by_id[self.shard_id]
        return with_shard(draft, _with_slots(target, to_bitset(target.slots) | wanted, draft))


@attrs.frozen(kw_only=True)
class UnassignSlots:
    """Unassign slots. Their keys are deleted."""

    slots: tuple[SlotRange, ...]

    def apply(self, draft: ClusterMap) -> ClusterMap:
        wanted = to_bitset(self.slots)
        owned = to_bitset(slots for shard in draft.shards for slots in shard.slots)
        if free := wanted & ~owned:
            raise ChangeRejectedError(f"Slot {lowest_slot(free)} is already unassigned")
        for shard in draft.shards:
            if to_bitset(shard.slots) & wanted:
                draft = with_shard(draft, _with_slots(shard, to_bitset(shard.slots) & ~wanted, draft))
        return draft


@attrs.frozen(kw_only=True)
class OpenSlots:
    """Mark slots as IMPORTING or MIGRATING for a key-by-key migration. Slots that are already open stay
    open.
    """

    shard_id: ShardId
    slots: tuple[OpenSlot, ...]

    def apply(self, draft: ClusterMap) -> ClusterMap:
        shard = _find_shard(draft, self.shard_id)
        opened = {each.slot: each for each in (*shard.open_slots, *self.slots)}
        ordered = tuple(opened[slot] for slot in sorted(opened))
        return with_shard(draft, attrs.evolve(shard, open_slots=ordered))


@attrs.frozen(kw_only=True)
class CloseSlots:
    """Clear the IMPORTING or MIGRATING state of slots without changing their owner.

    The shard gets a new config epoch, which tells clients that keys may have left and returned.
    """

    shard_id: ShardId
    slots: tuple[SlotRange, ...]

    def apply(self, draft: ClusterMap) -> ClusterMap:
        shard, closed = _find_shard(draft, self.shard_id), to_bitset(self.slots)
        remaining = tuple(each for each in shard.open_slots if not closed >> each.slot & 1)
        if remaining == shard.open_slots:
            return draft
        return with_shard(draft, attrs.evolve(shard, open_slots=remaining, config_epoch=draft.version))


def _find_shard(draft: ClusterMap, shard_id: ShardId) -> ShardRecord:
    shard = draft.shards_by_id.get(shard_id)
    if shard is None:
        raise ChangeRejectedError(f"shard {shard_id} does not exist")
    if shard.plain_port:
        raise ChangeRejectedError(
            f"shard {shard_id} serves plain port {shard.plain_port} and cannot have slots"
        )
    return shard


def _find_import(shard: ShardRecord, import_id: int) -> SlotImport:
    found = next((each for each in shard.imports if each.import_id == import_id), None)
    if found is None:
        raise ChangeRejectedError(f"import {import_id} is no longer in progress")
    return found


def _without_import(shard: ShardRecord, ended: SlotImport) -> ShardRecord:
    return attrs.evolve(shard, imports=tuple(each for each in shard.imports if each is not ended))


def _with_slots(shard: ShardRecord, slots: int, draft: ClusterMap) -> ShardRecord:
    """Return the shard with new slots and a new config epoch. Slots that it gains or loses are no longer
    open.
    """
    changed = to_bitset(shard.slots) ^ slots
    return attrs.evolve(
        shard,
        slots=from_bitset(slots),
        config_epoch=draft.version,
        open_slots=tuple(each for each in shard.open_slots if not changed >> each.slot & 1),
    )

"""Per-slot invariants, which must hold across migrations."""

from typing import TYPE_CHECKING

import attrs
from simulation.exports import writes_by_slot

if TYPE_CHECKING:
    from simulation.processes import SimulatedNode
    from simulation.world import World


class InvariantViolationError(AssertionError):
    """An invariant is violated. The message names it and describes the violation."""


@attrs.define
class SlotWriters:
    """Tracks which process writes to each slot.

    Attributes:
        newest: For each slot, the shard entry version of the last write and the process that made it.
        accepted: For each slot, the accepted writes, except those lost when a process exited.
        lost: For each slot, the lost writes. They may reappear if a node that has them becomes primary while
            the slot stays in its shard.
        unchecked: Writes accepted on a host whose clock had been suspended. They may or may not survive.
    """

    world: World
    newest: dict[int, tuple[int, SimulatedNode]] = attrs.field(factory=dict)
    accepted: dict[int, set[int]] = attrs.field(factory=dict)
    lost: dict[int, set[int]] = attrs.field(factory=dict)
    unchecked: set[int] = attrs.field(factory=set)
    moves: int = 0

    def handle_write(self, process: SimulatedNode, slot: int, write_id: int) -> None:
        """S2: no two incarnations write to a slot at the same time."""
        assert process.shard is not None
        version = process.shard.entry_version
        known_version, writer = self.newest.get(slot, (0, process))
        if writer is not process:
            if version <= known_version:
                raise InvariantViolationError(
                    f"S2: slot {slot} was written under entry version {version} after version {known_version}"
                )
            self._check_moved(writer, process, slot, known_version)
        elif slot in self.newest and self._was_demoted(process, known_version):
            # The writes that it discarded as a replica must not be blamed on a later migration.
            self._check_moved(writer, process, slot, known_version)
        self.newest[slot] = (max(version, known_version), process)
        self.accepted.setdefault(slot, set()).add(write_id)

    def new_primary_lacks(self, process: SimulatedNode, slot: int, write_id: int) -> bool:
        """Whether the slot now has another primary that lacks this write of `process`."""
        assert process.shard is not None
        version, writer = self.newest.get(slot, (0, process))
        if writer is process or version <= process.shard.entry_version:
            return False
        is_owner = (
            writer.is_primary
            and writer.shard is not None
            and any(slot in each for each in writer.shard.slots)
        )
        return is_owner and write_id not in self._writes_of(writer, slot)

    def _was_demoted(self, process: SimulatedNode, since: int) -> bool:
        """Whether the shard of `process` has had another primary after entry version `since`."""
        assert process.shard is not None
        committed = self.world.invariants.committed
        return any(
            (shard := committed[version].shards_by_id.get(process.shard.shard_id)) is None
            or shard.primary != process.incarnation
            for version in range(since + 1, process.shard.entry_version)
        )

    def _check_moved(self, writer: SimulatedNode, process: SimulatedNode, slot: int, since: int) -> None:
        """S4: the target of a migration has every write to the slot."""
        present = self._writes_of(process, slot)
        accepted, lost = self.accepted[slot], self.lost.setdefault(slot, set())
        missing = accepted - present
        assert process.shard is not None
        committed = self.world.invariants.committed
        for version in range(since + 1, process.shard.entry_version + 1):
            target, source = (
                next(
                    (
                        each
                        for each in committed[map_version].shards
                        if any(slot in slot_range for slot_range in each.slots)
                    ),
                    None,
                )
                for map_version in (version, version - 1)
            )
            if target is None or source is None or target.shard_id == source.shard_id:
                continue
            self.moves += 1
            if (source.primary, target.primary) != (writer.incarnation, process.incarnation):
                continue
            if missing:
                raise InvariantViolationError(f"S4: the migration of slot {slot} lost {len(missing)} writes")
            if reappeared := present - accepted - self.unchecked:
                raise InvariantViolationError(
                    f"S5: {len(reappeared)} lost writes reappeared after the migration of slot {slot}"
                )
            lost.clear()
        self.accepted[slot] = present & (accepted | lost)
        lost |= missing

    def _writes_of(self, process: SimulatedNode, slot: int) -> set[int]:
        return writes_by_slot(process.log, self.world.slot_of).get(slot, set())

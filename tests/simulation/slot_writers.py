"""Per-slot invariants, which must hold across migrations."""

from typing import TYPE_CHECKING

import attrs
from simulation.exports import contents

if TYPE_CHECKING:
    from simulation.processes import Process
    from simulation.world import World


class BrokenRuleError(AssertionError):
    """An invariant is violated. The message names it and describes the violation."""


@attrs.define
class SlotWriters:
    """Tracks which process writes to each slot.

    Attributes:
        newest: For each slot, the shard entry version of the last write and the process that made it.
        accepted: For each slot, the accepted writes, except those lost when a process exited.
        lost: For each slot, the lost writes. They may reappear if a node that has them becomes primary while
            the slot stays in its shard.
        unwatched: Writes accepted on a host whose clock had been suspended. They may or may not survive.
    """

    world: "World"
    newest: dict[int, tuple[int, "Process"]] = attrs.field(factory=dict)
    accepted: dict[int, set[int]] = attrs.field(factory=dict)
    lost: dict[int, set[int]] = attrs.field(factory=dict)
    unwatched: set[int] = attrs.field(factory=set)
    moves: int = 0

    def handle_write(self, process: "Process", slot: int, number: int) -> None:
        """S2: no two incarnations write to a slot at the same time."""
        assert process.shard is not None
        version = process.shard.entry_version
        known_version, writer = self.newest.get(slot, (0, process))
        if writer is not process:
            if version <= known_version:
                raise BrokenRuleError(
                    f"S2: slot {slot} was written under entry version {version} after version {known_version}"
                )
            self._check_moved(writer, process, slot, known_version)
        self.newest[slot] = (max(version, known_version), process)
        self.accepted.setdefault(slot, set()).add(number)

    def lacks(self, process: "Process", slot: int, number: int) -> bool:
        """Whether the slot now has another primary that lacks this write of `process`."""
        assert process.shard is not None
        version, writer = self.newest.get(slot, (0, process))
        if writer is process or version <= process.shard.entry_version:
            return False
        is_owner = (
            writer.leads and writer.shard is not None and any(slot in each for each in writer.shard.slots)
        )
        return is_owner and number not in self._here(writer, slot)

    def _check_moved(self, writer: "Process", process: "Process", slot: int, since: int) -> None:
        """S4: the target of a migration has every write to the slot."""
        here = self._here(process, slot)
        accepted, lost = self.accepted[slot], self.lost.setdefault(slot, set())
        missing = accepted - here
        assert process.shard is not None
        counted = self.world.invariants.counted
        for version in range(since + 1, process.shard.entry_version + 1):
            taker, giver = (
                next(
                    (each for each in counted[number].shards if any(slot in own for own in each.slots)), None
                )
                for number in (version, version - 1)
            )
            if taker is None or giver is None or taker.shard_id == giver.shard_id:
                continue
            self.moves += 1
            if (giver.primary, taker.primary) != (writer.incarnation, process.incarnation):
                continue
            if missing:
                raise BrokenRuleError(f"S4: the migration of slot {slot} lost {len(missing)} writes")
            if more := here - accepted - self.unwatched:
                raise BrokenRuleError(
                    f"S5: {len(more)} lost writes reappeared after the migration of slot {slot}"
                )
            lost.clear()
        self.accepted[slot] = here & (accepted | lost)
        lost |= missing

    def _here(self, process: "Process", slot: int) -> set[int]:
        return contents(process.log, self.world.slot_of).get(slot, set())

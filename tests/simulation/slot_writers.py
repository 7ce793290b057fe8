"""What has to be true of each slot, wherever it moves."""

from typing import TYPE_CHECKING

import attrs
from simulation.exports import contents

if TYPE_CHECKING:
    from simulation.processes import Process
    from simulation.world import World


class BrokenRuleError(AssertionError):
    """An invariant does not hold; the text says which, and what was seen."""


@attrs.define
class SlotWriters:
    """Watches who writes to slots.

    Attributes:
        newest: Who wrote last to a slot, and under which version of its shard's entry.
        accepted: What was written there, but for what was lost with a process that ended.
        lost: That; whoever has it may lead again while the slot stays in its shard, and then it is back.
        unwatched: Writes that somebody accepted whose clock had stood still: they may be lost, or not.
    """

    world: "World"
    newest: dict[int, tuple[int, "Process"]] = attrs.field(factory=dict)
    accepted: dict[int, set[int]] = attrs.field(factory=dict)
    lost: dict[int, set[int]] = attrs.field(factory=dict)
    unwatched: set[int] = attrs.field(factory=set)
    moves: int = 0

    def handle_write(self, process: "Process", slot: int, number: int) -> None:
        """S2: no two runs write to a slot at the same time."""
        assert process.shard is not None
        version = process.shard.entry_version
        known_version, writer = self.newest.get(slot, (0, process))
        if writer is not process:
            if version <= known_version:
                raise BrokenRuleError(
                    f"S2: slot {slot} is written under entry {version} after entry {known_version}"
                )
            self._check_moved(writer, process, slot, known_version)
        self.newest[slot] = (max(version, known_version), process)
        self.accepted.setdefault(slot, set()).add(number)

    def lacks(self, process: "Process", slot: int, number: int) -> bool:
        """Whether a slot has another owner that doesn't know a write of this process."""
        assert process.shard is not None
        version, writer = self.newest.get(slot, (0, process))
        if writer is process or version <= process.shard.entry_version:
            return False
        is_owner = (
            writer.leads and writer.shard is not None and any(slot in each for each in writer.shard.slots)
        )
        return is_owner and number not in self._here(writer, slot)

    def _check_moved(self, writer: "Process", process: "Process", slot: int, since: int) -> None:
        """S4: a run that a slot was moved to has all that was written to it."""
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
            if (giver.primary, taker.primary) != (writer.run, process.run):
                continue
            if missing:
                raise BrokenRuleError(f"S4: slot {slot} has moved without {len(missing)} writes")
            if more := here - accepted - self.unwatched:
                raise BrokenRuleError(f"S5: slot {slot} has moved, and {len(more)} lost writes are back")
            lost.clear()
        self.accepted[slot] = here & (accepted | lost)
        lost |= missing

    def _here(self, process: "Process", slot: int) -> set[int]:
        return contents(process.log, self.world.slot_of).get(slot, set())

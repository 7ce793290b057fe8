"""Slot migration between simulated nodes, modelled on the rules of `node/` and the engine."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.messages.incarnations import ExportDirective, ExportReport
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import SlotImport

if TYPE_CHECKING:
    from simulation.processes import Process
    from simulation.world import World

SLOTS = tuple(range(0, 16_384, 1_366))
"""The slots that clients write to: twelve, spread evenly over the slot space."""

TIDY_CHANCE = 0.1
"""Probability, per replication tick, that a primary deletes the keys of slots that it does not own."""


@attrs.frozen
class Removed:
    """A log entry that deletes all keys of the given slots."""

    slots: frozenset[int | None]


Entry = int | Removed


def contents(log: Iterable[Entry], slot_of: dict[int, int | None]) -> dict[int | None, set[int]]:
    """Replay a log and return the surviving writes by slot. Writes through a plain port are under None."""
    found: dict[int | None, set[int]] = {}
    for entry in log:
        if isinstance(entry, Removed):
            for slot in entry.slots:
                found.pop(slot, None)
        else:
            found.setdefault(slot_of[entry], set()).add(entry)
    return found


def written(ranges: Iterable[SlotRange]) -> frozenset[int]:
    """Return the slots in `ranges` that clients write to."""
    return frozenset(slot for slots in ranges for slot in SLOTS if slot in slots)


@attrs.define(eq=False)
class Export:
    """An outgoing migration. `reached` is the length of the target's log after the last transfer."""

    number: int
    slots: frozenset[int]
    target: "Process"
    waiting: list[int]
    total: int
    reached: int = 0
    problem: str = ""


def find_import(cluster_map: ClusterMap | None, number: int) -> tuple[ShardRecord, SlotImport] | None:
    """Return the target shard and the import with id `number`, or None if the cluster map has no such
    import.
    """
    for shard in () if cluster_map is None else cluster_map.shards:
        for each in shard.imports:
            if each.import_id == number:
                return shard, each
    return None


class Exports:
    """All migrations in progress. They advance on every replication tick."""

    def __init__(self, world: "World") -> None:
        self._world = world

    def flow(self, process: "Process") -> None:
        """Advance a primary's export and its cleanup of unowned slots."""
        if process.is_untidy and self._world.rng.random() < TIDY_CHANCE:
            self._tidy(process)
        directive = process.export_directive
        if directive is None or directive.incarnation != process.incarnation:
            return
        found = find_import(process.cluster_map, directive.import_id)
        if found is None:
            process.export = None
        else:
            self._go_on(process, directive, found[1])
        report = self.report(process)
        if report != process.export_told:
            process.export_told = report
            host = self._world.hosts[process.host_id]
            host.tell(process)
            host.act()

    def report(self, process: "Process") -> ExportReport | None:
        """Return the progress of a node's export, or None if it has none."""
        export = process.export
        if export is None:
            return None
        is_replicated = export.target.has_confirmed(export.reached)
        return ExportReport(
            import_id=export.number,
            keys_total=export.total,
            keys_sent=export.total,
            bytes_behind=len(export.waiting),
            pause_version=process.slots_paused,
            is_caught_up=bool(process.slots_paused)
            and not export.waiting
            and not export.problem
            and is_replicated,
            problem=export.problem,
        )

    def _go_on(self, process: "Process", directive: ExportDirective, known: SlotImport) -> None:
        if process.export is None or process.export.number != directive.import_id:
            process.export = self._connect(process, directive)
        export = process.export
        if export is None:
            return
        if directive.pause_version == known.pause_version:
            process.slots_paused, process.paused_slots = directive.pause_version, export.slots
        if not self._is_linked(process, export.target):
            export.problem = "connection lost"
        if export.problem or export.target.has_paused:
            return
        count = self._world.rng.randrange(len(export.waiting) + 1)
        export.target.log += export.waiting[:count]
        export.waiting = export.waiting[count:]
        export.reached = len(export.target.log)

    def _connect(self, process: "Process", directive: ExportDirective) -> Export | None:
        """Start an export if the target is reachable and knows about the import."""
        found = find_import(process.cluster_map, directive.import_id)
        target = None if found is None else self._world.process(found[0].primary)
        if target is None or not self._is_linked(process, target) or target.has_paused:
            return None
        if target.shard is None or all(
            each.import_id != directive.import_id for each in target.shard.imports
        ):
            return None
        slots = written(directive.slots)
        self.clear(target, slots)
        has = contents(process.log, self._world.slot_of)
        waiting = sorted(number for slot in slots for number in has.get(slot, ()))
        return Export(directive.import_id, slots, target, waiting, len(waiting), len(target.log))

    def clear(self, target: "Process", slots: frozenset[int]) -> None:
        """Delete the target's keys in incoming slots, left over from an earlier attempt or an earlier
        ownership.
        """
        if not slots.isdisjoint(contents(target.log, self._world.slot_of)):
            target.log.append(Removed(slots))

    def _tidy(self, process: "Process") -> None:
        """Delete the keys of slots that the shard neither owns nor imports."""
        shard = process.shard
        if shard is None or shard.plain_port or process.has_paused:
            return
        process.is_untidy = False
        kept = written((*shard.slots, *(slots for each in shard.imports for slots in each.slots)))
        others = {slot for slot in contents(process.log, self._world.slot_of) if slot is not None} - kept
        if others:
            process.log.append(Removed(frozenset(others)))

    def _is_linked(self, source: "Process", target: "Process") -> bool:
        network = self._world.network
        return (
            target.is_running
            and target.leads
            and network.reaches(source.host_id, target.host_id)
            and network.reaches(target.host_id, source.host_id)
        )

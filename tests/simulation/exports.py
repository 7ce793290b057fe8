"""Slot migration between simulated nodes, modelled on the rules of `node/` and the engine."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.messages.incarnations import ExportDirective, ExportReport
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import SlotImport

if TYPE_CHECKING:
    from simulation.processes import SimulatedNode
    from simulation.world import World

WRITTEN_SLOTS = tuple(range(0, 16_384, 1_366))
"""The slots that clients write to: twelve, spread evenly over the slot space."""

CLEANUP_PROBABILITY = 0.1
"""Probability, per replication tick, that a primary deletes the keys of slots that it does not own."""


@attrs.frozen
class SlotDeletion:
    """A log entry that deletes all keys of the given slots."""

    slots: frozenset[int | None]


LogEntry = int | SlotDeletion


def writes_by_slot(log: Iterable[LogEntry], slot_of: dict[int, int | None]) -> dict[int | None, set[int]]:
    """Replay a log and return the surviving writes by slot. Writes through a plain port are under None."""
    found: dict[int | None, set[int]] = {}
    for entry in log:
        if isinstance(entry, SlotDeletion):
            for slot in entry.slots:
                found.pop(slot, None)
        else:
            found.setdefault(slot_of[entry], set()).add(entry)
    return found


def written_slots_in(ranges: Iterable[SlotRange]) -> frozenset[int]:
    """Return the slots in `ranges` that clients write to."""
    return frozenset(slot for slots in ranges for slot in WRITTEN_SLOTS if slot in slots)


@attrs.define(eq=False)
class Export:
    """An outgoing migration. `target_offset` is the length of the target's log after the last transfer."""

    import_id: int
    slots: frozenset[int]
    target: SimulatedNode
    pending: list[int]
    total: int
    target_offset: int = 0
    ack_replicas: int | None = None
    problem: str = ""


def find_import(cluster_map: ClusterMap | None, import_id: int) -> tuple[ShardRecord, SlotImport] | None:
    """Return the target shard and the import with id `import_id`, or None if the cluster map has no such
    import.
    """
    for shard in () if cluster_map is None else cluster_map.shards:
        for each in shard.imports:
            if each.import_id == import_id:
                return shard, each
    return None


class Exports:
    """All migrations in progress. They advance on every replication tick."""

    def __init__(self, world: World) -> None:
        self._world = world

    def advance(self, process: SimulatedNode) -> None:
        """Advance a primary's export and its cleanup of unowned slots."""
        if process.needs_cleanup and self._world.rng.random() < CLEANUP_PROBABILITY:
            self._delete_unowned_keys(process)
        directive = process.export_directive
        if directive is None or directive.incarnation != process.incarnation:
            return
        found = find_import(process.cluster_map, directive.import_id)
        if found is None:
            process.export = None
        else:
            self._send_keys(process, directive, found[1])
        report = self.report(process)
        if report != process.last_export_report:
            process.last_export_report = report
            host = self._world.hosts[process.host_id]
            host.deliver_state(process)
            host.run_core()

    def report(self, process: SimulatedNode) -> ExportReport | None:
        """Return the progress of a node's export, or None if it has none."""
        export = process.export
        if export is None:
            return None
        is_replicated = export.target.is_replicated(export.target_offset, export.ack_replicas)
        return ExportReport(
            import_id=export.import_id,
            keys_total=export.total,
            keys_sent=export.total,
            bytes_behind=len(export.pending),
            pause_version=process.slots_pause_version,
            is_caught_up=bool(process.slots_pause_version)
            and not export.pending
            and not export.problem
            and is_replicated,
            problem=export.problem,
        )

    def _send_keys(self, process: SimulatedNode, directive: ExportDirective, slot_import: SlotImport) -> None:
        if process.export is None or process.export.import_id != directive.import_id:
            process.export = self._connect(process, directive)
        export = process.export
        if export is None:
            return
        if directive.pause_version == slot_import.pause_version:
            process.slots_pause_version, process.paused_slots = directive.pause_version, export.slots
        if not self._is_linked(process, export.target):
            export.problem = "connection lost"
        if export.problem or export.target.is_paused:
            return
        count = self._world.rng.randrange(len(export.pending) + 1)
        export.target.log += export.pending[:count]
        export.pending = export.pending[count:]
        export.target_offset = len(export.target.log)

    def _connect(self, process: SimulatedNode, directive: ExportDirective) -> Export | None:
        """Start an export if the target is reachable and knows about the import."""
        found = find_import(process.cluster_map, directive.import_id)
        target = None if found is None else self._world.process(found[0].primary)
        if target is None or not self._is_linked(process, target) or target.is_paused:
            return None
        if target.shard is None or all(
            each.import_id != directive.import_id for each in target.shard.imports
        ):
            return None
        slots = written_slots_in(directive.slots)
        self.clear(target, slots)
        writes = writes_by_slot(process.log, self._world.slot_of)
        pending = sorted(number for slot in slots for number in writes.get(slot, ()))
        return Export(
            directive.import_id, slots, target, pending, len(pending), len(target.log), directive.ack_replicas
        )

    def clear(self, target: SimulatedNode, slots: frozenset[int]) -> None:
        """Delete the target's keys in incoming slots, left over from an earlier attempt or an earlier
        ownership.
        """
        if not slots.isdisjoint(writes_by_slot(target.log, self._world.slot_of)):
            target.log.append(SlotDeletion(slots))

    def _delete_unowned_keys(self, process: SimulatedNode) -> None:
        """Delete the keys of slots that the shard neither owns nor imports."""
        shard = process.shard
        if shard is None or shard.plain_port or process.is_paused:
            return
        process.needs_cleanup = False
        retained_slots = written_slots_in(
            (*shard.slots, *(slots for each in shard.imports for slots in each.slots))
        )
        unowned_slots = {
            slot for slot in writes_by_slot(process.log, self._world.slot_of) if slot is not None
        } - retained_slots
        if unowned_slots:
            process.log.append(SlotDeletion(frozenset(unowned_slots)))

    def _is_linked(self, source: SimulatedNode, target: SimulatedNode) -> bool:
        network = self._world.network
        return (
            target.is_running
            and target.is_primary
            and network.reaches(source.host_id, target.host_id)
            and network.reaches(target.host_id, source.host_id)
        )

"""Parses slots and nodes from ``CLUSTER`` command arguments. Error messages match Valkey's."""

from collections.abc import Iterable, Sequence

import attrs

from pycluster.cluster.slots import SLOT_COUNT, SlotRange, compress_to_ranges
from pycluster.cluster.view import ClusterView, NodeRecord, Role
from pycluster.node.commands.handling import parse_integer
from pycluster.node.replies import CommandError


def parse_slot(argument: bytes) -> int:
    """Parse a slot number. Raises `CommandError` if it is invalid."""
    slot = parse_integer(argument)
    if slot is None or not 0 <= slot < SLOT_COUNT:
        raise CommandError("ERR Invalid or out of range slot")
    return slot


def parse_range(
    first: bytes,
    last: bytes,
    *,
    error_template: str = "start slot number {} is greater than end slot number {}",
) -> range:
    """Parse a slot range. Raises `CommandError`, with the ``error_template`` template if the range is
    reversed.
    """
    start, end = parse_slot(first), parse_slot(last)
    if start > end:
        raise CommandError(f"ERR {error_template.format(start, end)}")
    return range(start, end + 1)


def validate_slots(view: ClusterView, requested: Iterable[int], *, are_owned: bool) -> tuple[SlotRange, ...]:
    """Validate and compress the slots that a command names.

    Raises `CommandError` unless all the slots are assigned (if `are_owned` is true) or all are unassigned (if
    it is false).
    """
    owned = {slot for owner in view.slot_owners for slots in owner.slots for slot in slots}
    seen: set[int] = set()
    for slot in requested:
        if (slot in owned) is not are_owned:
            raise CommandError(f"ERR Slot {slot} is already {'unassigned' if are_owned else 'busy'}")
        if slot in seen:
            raise CommandError(f"ERR Slot {slot} specified multiple times")
        seen.add(slot)
    return compress_to_ranges(seen)


def primary_by_id(view: ClusterView, argument: bytes, *, unknown_prefix: str) -> NodeRecord:
    """Return the primary with this node id. Raises `CommandError`, prefixed with ``unknown_prefix`` for an
    unknown id.
    """
    text = argument.decode("utf-8", "replace")
    record = view.get(text)
    if record is None:
        raise CommandError(f"ERR {unknown_prefix} {text}")
    if record.role is not Role.PRIMARY:
        raise CommandError("ERR Target node is not a master")
    return record


@attrs.frozen
class MigrationClause:
    """The slots and the target node of one CLUSTER MIGRATESLOTS clause."""

    slots: tuple[SlotRange, ...]
    target: NodeRecord


def parse_migrations(arguments: Sequence[bytes], view: ClusterView, me: NodeRecord) -> list[MigrationClause]:
    """Parse one or more ``SLOTSRANGE first last [first last ...] NODE
    node-id`` clauses. Raises `CommandError`.
    """
    migrations: list[MigrationClause] = []
    rest = list(arguments)
    taken: set[int] = set()
    while rest:
        if rest.pop(0).upper() != b"SLOTSRANGE":
            raise CommandError("ERR syntax error")
        ranges = _take_ranges(rest, view)
        slots = {slot for each in ranges for slot in each}
        if view.owner_of(ranges[0].start) is not me:
            raise CommandError("ERR Slots are not served by this node.")
        if slots & taken:
            raise CommandError("ERR Slot ranges in migrations overlap")
        taken |= slots
        if len(rest) < 2 or rest.pop(0).upper() != b"NODE":
            raise CommandError("ERR syntax error")
        migrations.append(
            MigrationClause(compress_to_ranges(slots), _parse_target_node(rest.pop(0), view, me))
        )
    return migrations


def _take_ranges(rest: list[bytes], view: ClusterView) -> list[range]:
    """Consume the leading slot ranges from `rest`. All of their slots must belong to one primary."""
    owners = {slot: owner for owner in view.slot_owners for slots in owner.slots for slot in slots}
    ranges: list[range] = []
    while rest and parse_integer(rest[0]) is not None:
        if len(rest) == 1:
            parse_slot(rest[0])
            raise CommandError("ERR No end slot for final slot range")
        slot_range = parse_range(
            rest.pop(0),
            rest.pop(0),
            error_template="Start slot number {} is greater than end slot number {}.",
        )
        for slot in slot_range:
            if slot not in owners:
                raise CommandError(f"ERR Slot {slot} has no node served.")
            if owners[slot] is not owners[(ranges or [slot_range])[0].start]:
                raise CommandError("ERR Requested slots span multiple shards")
        for previous in ranges:
            if slot_range.start < previous.stop and previous.start < slot_range.stop:
                raise CommandError(
                    f"ERR Slot range {slot_range.start}-{slot_range[-1]} overlaps with previous range "
                    f"{previous.start}-{previous[-1]}."
                )
        ranges.append(slot_range)
    if not ranges:
        raise CommandError("ERR No slot ranges specified")
    return ranges


def _parse_target_node(argument: bytes, view: ClusterView, me: NodeRecord) -> NodeRecord:
    text = argument.decode("utf-8", "replace")
    if len(argument) != len(me.node_id):
        raise CommandError(f"ERR Invalid node name: {text}")
    target = view.get(text)
    if target is None:
        raise CommandError(f"ERR Unknown node name: {text}")
    if target is me:
        raise CommandError("ERR Target node can not be this node.")
    if target.role is not Role.PRIMARY:
        raise CommandError("ERR Target node is not a master")
    return target

"""The ``CLUSTER`` subcommands that tools use to assign slots and migrate them key by key.

No subcommand is purely local. The bus changes the cluster map, and the reply is sent once the change is
committed.
"""

import math
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain

import attrs
import trio

from pycluster.cluster.map.slot_changes import AssignSlots, CloseSlots, OpenSlots, UnassignSlots
from pycluster.cluster.messages.requests import ChangeSlots
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import ClusterView, NodeRecord, OpenSlot, Role
from pycluster.node._engine import Engine
from pycluster.node.commands.cluster import ClusterState
from pycluster.node.commands.handling import CommandCall, HandlerTable, parse_integer
from pycluster.node.commands.slot_arguments import parse_range, parse_slot, primary_by_id, validate_slots
from pycluster.node.replies import OK, CommandError, CommandReply, ok_or_raise

SETSLOT_TIMEOUT_MS = 2_000
"""The default timeout of SETSLOT, as in Valkey."""


type RequestSlotChange = Callable[[Callable[[int], ChangeSlots]], Awaitable[str]]
"""Changes the cluster map (see ``BusLink.change_slots``). Returns after this node has applied the change."""


class SlotCommands:
    """Handlers that change slot assignments, based on the node's current view."""

    def __init__(
        self, cluster_state: Callable[[], ClusterState], keys: Engine, request_change: RequestSlotChange
    ) -> None:
        self._cluster_state = cluster_state
        self._keys = keys
        self._request_change = request_change

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {
            "CLUSTER ADDSLOTS": self.add_slots,
            "CLUSTER ADDSLOTSRANGE": self.add_slots_range,
            "CLUSTER DELSLOTS": self.delete_slots,
            "CLUSTER DELSLOTSRANGE": self.delete_slots_range,
            "CLUSTER FLUSHSLOTS": self.flush_slots,
            "CLUSTER SETSLOT": self.set_slot,
        }

    async def add_slots(self, call: CommandCall) -> CommandReply:
        """``CLUSTER ADDSLOTS slot [slot ...]``"""
        return await self._add_slots([parse_slot(argument) for argument in call.arguments])

    async def add_slots_range(self, call: CommandCall) -> CommandReply:
        """``CLUSTER ADDSLOTSRANGE first last [first last ...]``"""
        return await self._add_slots(_parse_slot_ranges(call, "addslotsrange"))

    async def delete_slots(self, call: CommandCall) -> CommandReply:
        """``CLUSTER DELSLOTS slot [slot ...]``"""
        return await self._delete_slots([parse_slot(argument) for argument in call.arguments])

    async def delete_slots_range(self, call: CommandCall) -> CommandReply:
        """``CLUSTER DELSLOTSRANGE first last [first last ...]``"""
        return await self._delete_slots(_parse_slot_ranges(call, "delslotsrange"))

    async def flush_slots(self, _call: CommandCall) -> CommandReply:
        """``CLUSTER FLUSHSLOTS``"""
        if self._keys.dbsize():
            raise CommandError("ERR DB must be empty to perform CLUSTER FLUSHSLOTS.")
        slots = self._me.slots
        return (
            ok_or_raise(await self._request_slot_change(unassign=[UnassignSlots(slots=slots)]))
            if slots
            else OK
        )

    async def set_slot(self, call: CommandCall) -> CommandReply:
        """``CLUSTER SETSLOT slot <MIGRATING id | IMPORTING id | NODE id | STABLE> [TIMEOUT milliseconds]``"""
        if self._me.role is Role.REPLICA:
            raise CommandError("ERR Please use SETSLOT only with masters.")
        slot, action, rest = parse_slot(call.arguments[0]), call.arguments[1].upper(), call.arguments[2:]
        if action == b"STABLE":
            closed = CloseSlots(shard_id=self._me.shard_id, slots=(SlotRange(slot, slot),))
            return await _run_with_timeout(
                _parse_timeout_ms(rest), partial(self._request_slot_change, close=[closed])
            )
        if not rest or action not in (b"MIGRATING", b"IMPORTING", b"NODE"):
            raise CommandError("ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP")
        if action == b"NODE":
            target = primary_by_id(self._view, rest[0], unknown_prefix="Unknown node")
            if self._owns(slot) and target.node_id != self._me.node_id:
                self._check_empty(slot)
            return await _run_with_timeout(
                _parse_timeout_ms(rest[1:]), partial(self._assign_slot, slot, target)
            )
        is_import = action == b"IMPORTING"
        if self._owns(slot) is is_import:
            phrase = "already the owner" if is_import else "not the owner"
            raise CommandError(f"ERR I'm {phrase} of hash slot {slot}")
        other = primary_by_id(self._view, rest[0], unknown_prefix="I don't know about node")
        if not is_import:
            self._check_single_target(slot, other)
        opened = _open_slot_change(self._me, slot, other, is_import=is_import)
        return await _run_with_timeout(
            _parse_timeout_ms(rest[1:]), partial(self._request_slot_change, open=[opened])
        )

    async def _assign_slot(self, slot: int, target: NodeRecord) -> str:
        """Assign a slot to `target`, which has already received any keys that the slot held."""
        slots = (SlotRange(slot, slot),)
        me, owner = self._me, self._view.owner_of(slot)
        if owner is not None and owner.node_id == target.node_id:
            if not _is_slot_open(owner, slot):
                # Already assigned: tools send the same command to each node in turn.
                return ""
            return await self._request_slot_change(close=[CloseSlots(shard_id=target.shard_id, slots=slots)])
        if self._owns(slot) and not _is_slot_open(target, slot):
            # Mark the slot as migrating, so that it gets no new keys here and is still empty when it is
            # reassigned.
            opened = (
                _open_slot_change(me, slot, target, is_import=False),
                _open_slot_change(target, slot, me, is_import=True),
            )
            if problem := await self._request_slot_change(open=opened):
                return problem
            if self._keys.count_keys_in_slot(slot):
                closed = [CloseSlots(shard_id=each.shard_id, slots=slots) for each in (me, target)]
                await self._request_slot_change(close=closed)
                self._check_empty(slot)
        problem = await self._request_slot_change(assign=[AssignSlots(shard_id=target.shard_id, slots=slots)])
        # Another node may have handled the same command concurrently.
        owner = self._view.owner_of(slot)
        return "" if owner is not None and owner.node_id == target.node_id else problem

    def _check_single_target(self, slot: int, target: NodeRecord) -> None:
        """Refuse a second target shard, which would lack the keys and token records of the first."""
        for opened in self._me.open_slots:
            if opened.slot == slot and not opened.is_import:
                current = self._view.get(opened.peer_id)
                if current is not None and current.shard_id != target.shard_id:
                    raise CommandError(
                        f"ERR Hash slot {slot} is already migrating to {current.node_id}; complete that "
                        "migration, for example with redis-cli --cluster fix, or cancel it with STABLE"
                    )

    def _check_empty(self, slot: int) -> None:
        if self._keys.count_keys_in_slot(slot):
            raise CommandError(
                f"ERR Can't assign hashslot {slot} to a different node while I still hold keys for this hash "
                "slot."
            )

    async def _add_slots(self, slots: Iterable[int]) -> CommandReply:
        ranges = validate_slots(self._view, slots, are_owned=False)
        if self._me.role is Role.REPLICA:
            raise CommandError("ERR Slots can only be assigned to a primary, and this node is a replica")
        return ok_or_raise(
            await self._request_slot_change(assign=[AssignSlots(shard_id=self._me.shard_id, slots=ranges)])
        )

    async def _delete_slots(self, slots: Iterable[int]) -> CommandReply:
        ranges = validate_slots(self._view, slots, are_owned=True)
        return ok_or_raise(await self._request_slot_change(unassign=[UnassignSlots(slots=ranges)]))

    async def _request_slot_change(
        self,
        *,
        unassign: Iterable[UnassignSlots] = (),
        assign: Iterable[AssignSlots] = (),
        close: Iterable[CloseSlots] = (),
        open: Iterable[OpenSlots] = (),
    ) -> str:
        """Change the cluster map. Return an error message, or an empty string on success."""
        request = ChangeSlots(
            request_id=0, unassign=tuple(unassign), assign=tuple(assign), close=tuple(close), open=tuple(open)
        )
        return await self._request_change(lambda number: attrs.evolve(request, request_id=number))

    @property
    def _view(self) -> ClusterView:
        return self._cluster_state().replies.view

    @property
    def _me(self) -> NodeRecord:
        return self._cluster_state().replies.me

    def _owns(self, slot: int) -> bool:
        return any(slot in slots for slots in self._me.slots)


def _parse_slot_ranges(call: CommandCall, name: str) -> Iterator[int]:
    """Return the slots of all ranges in the arguments."""
    if len(call.arguments) % 2:
        raise CommandError(f"ERR wrong number of arguments for 'cluster|{name}' command")
    pairs = zip(call.arguments[::2], call.arguments[1::2], strict=True)
    return chain.from_iterable(parse_range(first, last) for first, last in pairs)


def _open_slot_change(node: NodeRecord, slot: int, other: NodeRecord, *, is_import: bool) -> OpenSlots:
    opened = OpenSlot(slot=slot, peer_id=other.node_id, is_import=is_import)
    return OpenSlots(shard_id=node.shard_id, slots=(opened,))


def _is_slot_open(node: NodeRecord, slot: int) -> bool:
    return any(opened.slot == slot for opened in node.open_slots)


def _parse_timeout_ms(options: Sequence[bytes]) -> int:
    """Parse ``TIMEOUT milliseconds`` from the options as Valkey does. 0 means no timeout."""
    timeout_ms = SETSLOT_TIMEOUT_MS
    for index, option in enumerate(options):
        if option.upper() == b"TIMEOUT":
            if index + 1 == len(options):
                raise CommandError("ERR Missing timeout value")
            parsed = parse_integer(options[index + 1])
            if parsed is None:
                raise CommandError("ERR timeout is not an integer or out of range")
            if parsed < 0:
                raise CommandError("ERR timeout is negative")
            timeout_ms = parsed
    return timeout_ms


async def _run_with_timeout(timeout_ms: int, change: Callable[[], Awaitable[str]]) -> CommandReply:
    with trio.move_on_after(timeout_ms / 1_000 if timeout_ms else math.inf):
        return ok_or_raise(await change())
    raise CommandError(
        f"ERR the change was not committed within {timeout_ms} ms; it may still be committed later"
    )

"""Routing for WAIT and WAITAOF. They apply to one connection's last write, but a client has many
connections.
"""

from collections.abc import Sequence
from typing import Any, Final

from pycluster.client.address import Address
from pycluster.client.errors import UsageError
from pycluster.client.protocol.command_table import command_name
from pycluster.client.protocol.request import Part, Request
from pycluster.client.protocol.resp import pack
from pycluster.client.routing.slot_cache import SlotCache
from pycluster.client.slots import hash_tag_for_slot

_WAIT_COMMANDS: Final = ("WAIT", "WAITAOF")


def is_wait_command(request: Request[Any]) -> bool:
    """Return whether a request is WAIT or WAITAOF."""
    return request.key is None and bool(request.block_ms) and command_name(request.args) in _WAIT_COMMANDS


def build_wait_part(request: Request[Any], node: Address | None, slots: SlotCache) -> Part:
    """Build the part that sends a WAIT or WAITAOF to one node, preceded by a marker write.

    A replica that has acknowledged the marker also has all earlier writes, from any connection.

    Raises:
        UsageError: ``node`` is None and there is not exactly one primary.
    """
    if node is None:
        primaries = slots.primaries()
        if len(primaries) != 1:
            name = command_name(request.args)
            raise UsageError(
                f"{name} applies to the replicas of one node: specify the node, for example "
                "node=cluster.primary_of(key), or queue the command in a pipeline after the write"
            )
        (node,) = primaries
    slot = slots.any_slot_of(node)
    if slot is not None:  # a node without slots gets no marker and replies that it is a replica
        request = request.replace(prelude=(_marker_write(slot),))
    return Part(request, node)


def with_marker_write(request: Request[Any], slot: int) -> Request[Any]:
    """Return a WAIT or WAITAOF for the primary of ``slot`` that also covers writes of other connections."""
    return request.replace(key=_marker_key(slot), prelude=(_marker_write(slot),))


def _marker_key(slot: int) -> str:
    return f"{{{hash_tag_for_slot(slot)}}}:wait"


def _marker_write(slot: int) -> bytes:
    return pack(("SET", _marker_key(slot), "", "PX", 1))


def route_wait_in_pipeline(request: Request[Any], queued: Sequence[Any]) -> Request[Any]:
    """Route a pipelined WAIT or WAITAOF to the node of the most recently queued command that has a key."""
    if is_wait_command(request):
        keys = (getattr(operation, "key", None) for operation in reversed(queued))
        request.use_token = False
        request.key = next((key for key in keys if key is not None), None)
    return request

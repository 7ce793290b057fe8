"""Runs commands for all shards on a current slot table.

No node redirects a command without keys. With an outdated table, it would silently skip a new shard, or read
from a former primary.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

import anyio

from pycluster.client.commands.scan_coverage import Ownership, has_open_slots, reports_open_slots
from pycluster.client.errors import DeadlineExceededError, ResponseError
from pycluster.client.executors.async_executor import AsyncExecutor
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import BroadcastRequest, Operation, Part, Request
from pycluster.runtime import clock

KEYSPACE_COMMANDS: Final = ("DBSIZE", "FLUSHALL", "FLUSHDB", "KEYS")
"""Commands that miss a slot, or count it twice, if it moves between the replies of two nodes."""
_OPEN_SLOT_POLL_S: Final = 0.05


async def run_on_current_shards(
    executor: AsyncExecutor, operations: Sequence[Operation[Any]], attempt: Callable[[], Awaitable[bool]]
) -> None:
    """Call ``attempt``, which executes ``operations`` and returns whether they have succeeded.

    The slot table is reloaded first if there is a command for all shards. A command that covers the keyspace
    is repeated until no slot has moved meanwhile and none is being migrated key by key, so the other
    operations must then be safe to repeat.

    Raises:
        NoNodeReachableError: the slot table could not be reloaded.
        DeadlineExceededError: slots were still moving when the command timeout expired.
        ClusterError: a primary could not be checked for open slots.
    """
    slots = executor.router.slots
    names = {one.args[0] for one in operations if type(one) is BroadcastRequest} - {"PING"}
    if names and slots.sharded:
        await executor.reload_slots()
    if not slots.sharded or names.isdisjoint(KEYSPACE_COMMANDS):
        await attempt()
        return
    layout = slots.layout()
    ownerships = await _query_ownerships(executor)
    deadline_ms = clock.monotonic_ms() + executor.options.timeout_ms
    is_repetition = False
    while await attempt():
        has_waited = await _wait_for_open_slots(executor, deadline_ms)
        await executor.reload_slots()
        previous, layout = layout, slots.layout()
        previous_ownerships, ownerships = ownerships, await _query_ownerships(executor)
        is_moving = layout != previous or has_waited
        if not is_moving and ownerships == previous_ownerships:
            return
        # A new epoch alone does not show that slots are still moving, so it gets one repetition in any case.
        if (is_moving or is_repetition) and clock.monotonic_ms() >= deadline_ms:
            raise DeadlineExceededError("slots to stop moving", None, maybe_executed=True)
        is_repetition = True


async def _query_ownerships(executor: AsyncExecutor) -> set[Ownership | None]:
    """Return the slots and config epochs of the primaries, which reveal a slot that has left and returned.

    A primary that refuses ``CLUSTER NODES`` is omitted. So is a failed one, which the command itself reports.
    """
    replies = await _query_primaries(executor, "NODES")
    return {Ownership.from_cluster_nodes(reply) for reply in replies if isinstance(reply, bytes)}


async def _wait_for_open_slots(executor: AsyncExecutor, deadline_ms: int) -> bool:
    """Wait until no slot is being migrated key by key. Returns whether there was such a slot."""
    has_waited = False
    while await _any_slot_is_open(executor):
        if clock.monotonic_ms() >= deadline_ms:
            raise DeadlineExceededError("a key-by-key slot migration to finish", None, maybe_executed=True)
        has_waited = True
        await anyio.sleep(_OPEN_SLOT_POLL_S)
    return has_waited


async def _any_slot_is_open(executor: AsyncExecutor) -> bool:
    """Query every primary, because a node reports only its own open slots.

    A user may be denied ``CLUSTER NODES``, but every client needs ``CLUSTER SLOTS``.
    """
    replies = await _query_primaries(executor, "NODES")
    is_refused = any(
        isinstance(reply, ResponseError) and reply.code in ("ERR", "NOPERM") for reply in replies
    )
    if is_refused:
        replies = await _query_primaries(executor, "SLOTS")
    for reply in replies:
        if isinstance(reply, Exception):
            raise reply
    if is_refused:
        return any(map(reports_open_slots, replies))
    return any(isinstance(reply, bytes) and has_open_slots(reply) for reply in replies)


async def _query_primaries(executor: AsyncExecutor, subcommand: str) -> list[Any]:
    slots = executor.router.slots
    request = Request[Any](("CLUSTER", subcommand), None, Access.IDEMPOTENT, binary=True)
    current_primary = slots.track_primaries()
    parts = [Part(request, node, current_primary=current_primary) for node in slots.primaries()]
    return await executor.execute_parts(parts, executor.options.timeout_ms)

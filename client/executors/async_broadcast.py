"""Runs commands for all shards on a current slot table.

No node redirects a command without keys. With an outdated table, it would silently skip a new shard, or read
from a former primary.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

import anyio

from pycluster.client.address import Address
from pycluster.client.commands.scan_coverage import MigrationState
from pycluster.client.errors import DeadlineExceededError, ResponseError, raise_first_error
from pycluster.client.executors.async_executor import AsyncExecutor
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import BroadcastRequest, Operation, Part, Request
from pycluster.runtime import clock

KEYSPACE_COMMANDS: Final = ("DBSIZE", "FLUSHALL", "FLUSHDB", "KEYS")
"""Commands that miss a slot, or count it twice, if it moves between the replies of two nodes."""
_OPEN_SLOT_POLL_S: Final = 0.05

_States = dict[Address, MigrationState | Exception]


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
    states = await _query_migration_states(executor)
    deadline_ms = clock.monotonic_ms() + executor.options.timeout_ms
    is_repetition = False
    while await attempt():
        previous_states = states
        states, has_waited = await _wait_for_open_slots(executor, deadline_ms)
        await executor.reload_slots()
        previous, layout = layout, slots.layout()
        is_moving = layout != previous or has_waited
        if not is_moving and states == previous_states:
            return
        # A new state alone does not show that slots are still moving, so it gets one repetition in any case.
        if (is_moving or is_repetition) and clock.monotonic_ms() >= deadline_ms:
            raise DeadlineExceededError("slots to stop moving", None, maybe_executed=True)
        if layout != previous:
            states = await _query_migration_states(executor)
        is_repetition = True


async def _wait_for_open_slots(executor: AsyncExecutor, deadline_ms: int) -> tuple[_States, bool]:
    """Wait until no slot is being migrated key by key.

    Returns the primaries' states, and whether there was such a slot.
    """
    has_waited = False
    while True:
        states = await _query_migration_states(executor)
        raise_first_error(states.values())
        if not any(isinstance(state, MigrationState) and state.has_open_slots for state in states.values()):
            return states, has_waited
        if clock.monotonic_ms() >= deadline_ms:
            raise DeadlineExceededError("a key-by-key slot migration to finish", None, maybe_executed=True)
        has_waited = True
        await anyio.sleep(_OPEN_SLOT_POLL_S)


async def _query_migration_states(executor: AsyncExecutor) -> _States:
    """Query every primary, because a node reports only its own migrations. No two failures are equal."""
    states: _States = {}
    refusing = []
    for node, reply in await _query(executor, executor.router.slots.primaries(), "CLUSTER", "NODES"):
        if _is_refusal(reply):
            refusing.append(node)
        elif isinstance(reply, bytes):
            states[node] = MigrationState.from_cluster_nodes(reply)
        elif isinstance(reply, Exception):
            states[node] = reply
    # A user may be denied CLUSTER NODES. Every user may send this command, but other servers lack it.
    for node, reply in await _query(executor, refusing, "SHARDSLOTS") if refusing else ():
        if not _is_refusal(reply):
            states[node] = reply if isinstance(reply, Exception) else MigrationState.from_shard_slots(reply)
    return states


def _is_refusal(reply: object) -> bool:
    return isinstance(reply, ResponseError) and reply.code in ("ERR", "NOPERM")


async def _query(executor: AsyncExecutor, nodes: Sequence[Address], *args: str) -> list[tuple[Address, Any]]:
    request = Request[Any](args, None, Access.IDEMPOTENT, binary=True)
    current_primary = executor.router.slots.track_primaries()
    parts = [Part(request, node, current_primary=current_primary) for node in nodes]
    return list(zip(nodes, await executor.execute_parts(parts, executor.options.timeout_ms), strict=True))

"""Runs commands for all shards on a current slot table.

No node redirects a command without keys. With an outdated table, it would silently skip a new shard, or read
from a former primary.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

from pycluster.client.errors import DeadlineExceededError
from pycluster.client.executors.async_executor import AsyncExecutor
from pycluster.client.protocol.request import BroadcastRequest, Operation
from pycluster.runtime import clock

_KEYSPACE_COMMANDS: Final = ("DBSIZE", "FLUSHALL", "FLUSHDB", "KEYS")
"""Commands that miss a slot, or count it twice, if it moves between the replies of two nodes."""


async def run_on_current_shards(
    executor: AsyncExecutor, operations: Sequence[Operation[Any]], attempt: Callable[[], Awaitable[bool]]
) -> None:
    """Call ``attempt``, which executes ``operations`` and returns whether they have succeeded.

    The slot table is reloaded first if there is a command for all shards. A command that covers the keyspace
    is repeated until no slot has moved meanwhile, so the other operations must then be safe to repeat.

    Raises:
        NoNodeReachableError: the slot table could not be reloaded.
        DeadlineExceededError: slots were still moving when the command timeout expired.
    """
    slots = executor.router.slots
    names = {one.args[0] for one in operations if type(one) is BroadcastRequest} - {"PING"}
    if names and slots.sharded:
        await executor.reload_slots()
    if not slots.sharded or names.isdisjoint(_KEYSPACE_COMMANDS):
        await attempt()
        return
    deadline_ms = clock.monotonic_ms() + executor.options.timeout_ms
    layout = slots.layout()
    while await attempt():
        await executor.reload_slots()
        previous, layout = layout, slots.layout()
        if layout == previous:
            return
        if clock.monotonic_ms() >= deadline_ms:
            raise DeadlineExceededError("slots to stop moving", None, maybe_executed=True)

"""Splits a pipeline into stages around the commands that cover all shards.

The nodes execute their parts of a batch independently, and a redirected command runs after the rest. A search
or a FLUSHALL is therefore ordered only if it is sent after the earlier commands have completed, and completes
before the later ones are sent.
"""

from itertools import pairwise
from typing import Any

from pycluster.client.errors import DeadlineExceededError
from pycluster.client.protocol.blocking_commands import FOREVER_MS
from pycluster.client.protocol.command_table import READ
from pycluster.client.protocol.request import BroadcastRequest, Operation, Request
from pycluster.client.routing.acknowledgement import is_wait_command, with_marker_write
from pycluster.client.routing.router import Router


def split_into_stages(operations: list[Operation[Any]], router: Router) -> list[range]:
    """Return the ranges of ``operations`` that must run one after another.

    Consecutive reads of all shards share a stage. A write to all shards has a stage of its own. A WAIT
    after the first stage is replaced in ``operations`` by one that has a marker write.
    """
    if not router.slots.sharded:  # one connection keeps all commands in order
        return [range(len(operations))]
    barriers = [
        (position, operation.access is READ)
        for position, operation in enumerate(operations)
        if (type(operation) is Request and operation.spans_shards) or type(operation) is BroadcastRequest
    ]
    if not barriers:
        return [range(len(operations))]
    reads = {position for position, is_read in barriers if is_read}
    edges = {0, len(operations)} | {position + side for position, _is_read in barriers for side in (0, 1)}
    bounds = sorted(edge for edge in edges if not (edge in reads and edge - 1 in reads))
    for position, operation in enumerate(operations[bounds[1] :], bounds[1]):
        # A later stage may use another connection than the writes that a WAIT refers to.
        if type(operation) is Request and is_wait_command(operation):
            operations[position] = with_marker_write(operation, router.slot_of(operation) or 0)
    return [range(start, end) for start, end in pairwise(bounds)]


def check_time_to_block(operations: list[Operation[Any]], timeout_ms: int, remaining_ms: int) -> None:
    """Raise DeadlineExceededError if earlier stages have used up the time for which a stage may block.

    Its commands would be abandoned while they block, and an element that one of them pops would be lost.
    """
    block_ms = sum([operation.block_ms for operation in operations if type(operation) is Request])
    if block_ms and remaining_ms <= block_ms < min(timeout_ms, FOREVER_MS):
        raise DeadlineExceededError("the earlier commands of the pipeline", None, maybe_executed=False)

"""The commands of a batch, and their grouping by node."""

from collections.abc import Callable, Sequence
from typing import Any

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import ClusterError
from pycluster.client.protocol.command_table import WRITE
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import UNANSWERED, pack
from pycluster.client.protocol.tokens import CONSISTENCY_QUERY, TokenSession
from pycluster.client.routing.redirects import (
    RetryState,
)


class BatchItem:
    """One command of a batch.

    Attributes:
        request: The command.
        payload: The encoded command, without a token.
        slot: Its hash slot, or None for any primary.
        node: The only node that may execute it, or None to route it by slot.
        current_primary: If the command is meant for the shard of ``node``, finds that shard's primary.
        session: The session of its idempotency token, or None if it has no token.
        sequence: The sequence number of its token.
        renewals: How many of its tokens were rejected.
        noscript_fallback: The payload to send instead if the node replies NOSCRIPT.
        reply: The reply, the final error, or :data:`UNANSWERED`.
        last_error: The error of its last attempt.
        retry_state: Its retry state, created on the first error.
        record_nodes: The nodes whose shard has received every attempt that may have been executed, or None
            if there is no such attempt.
        target: The node for the next attempt, after a redirect.
        asking: Whether ASKING is sent before it.
        due_ms: The earliest time at which it may be sent.
    """

    # Class-level defaults keep construction cheap: a pipeline creates thousands of items, and few of them
    # ever change these values.
    session: TokenSession | None = None
    sequence: int = 0
    renewals: int = 0
    last_error: Exception | None = None
    noscript_fallback: bytes | None = None
    reply: Any = UNANSWERED
    retry_state: RetryState | None = None
    record_nodes: frozenset[Address] | None = None
    target: Address | None = None
    current_primary: Callable[[Address], Address] | None = None
    asking: bool = False
    due_ms: int = 0

    def __init__(self, request: Request[Any], slot: int | None, node: Address | None) -> None:
        self.request = request
        self.payload = pack(request.args)
        self.slot = slot
        self.node = node


@attrs.define(eq=False)
class Attempt:
    """The failed first attempt of a single command.

    Attributes:
        request: The command.
        session: The session whose reserved token the command has, if any. The caller releases it.
        error: The error, or None if the command could not be sent.
        node: The node that it was sent to.
    """

    request: Request[Any]
    session: TokenSession | None
    error: Exception | None
    node: Address | None


@attrs.define(eq=False)
class NodeAttempt:
    """The first attempt of one node's commands of a :class:`FanOut`, at least one of which has no result.

    Attributes:
        node: The node, or None if the commands were not sent.
        positions: The positions of the commands.
        replies: The replies that have arrived, in order.
        error: The reason why some replies are missing, or None.
    """

    node: Address | None
    positions: list[int]
    replies: list[Any]
    error: ClusterError | None

    def in_slots_of(self, failed: list[int], slots: Sequence[int | None]) -> tuple[list[int], list[Any]]:
        """Return the positions and replies of the commands that share a slot with those at ``failed``."""
        affected = {slots[position] for position in failed}
        answered = zip(self.positions, self.replies, strict=False)
        return (
            [position for position in self.positions if slots[position] in affected],
            [reply for position, reply in answered if slots[position] in affected],
        )


@attrs.define(eq=False)
class NodeBatch:
    """The commands of a batch that go to one node in one round.

    Attributes:
        address: The node.
        items: The commands in reply order, with None for each reply to discard, such as that of ASKING.
        payloads: The encoded commands, in the same order.
    """

    address: Address
    items: list[BatchItem | None] = attrs.field(factory=list)
    payloads: list[bytes] = attrs.field(factory=list)

    def binary_reply_flags(self) -> bytes:
        """Return, for each reply, 1 if its strings stay bytes and otherwise 0."""
        return bytes([item is not None and bool(item.request.binary) for item in self.items])

    def is_retry_safe(self) -> bool:
        """Return whether all commands are safe to retry even if they may have been executed."""
        return all(
            item.session or item.request.access is not WRITE for item in self.items if item is not None
        )


@attrs.define(eq=False)
class ConsistencyQuery(NodeBatch):
    """A query for a node's consistency mode, which is sent instead of the commands that depend on it.

    Attributes:
        postponed: The node's commands, which remain pending.
    """

    postponed: list[BatchItem] = attrs.field(kw_only=True)

    @classmethod
    def instead_of(cls, node_batch: NodeBatch) -> ConsistencyQuery:
        """Return the query that postpones ``node_batch`` by one round."""
        postponed = [item for item in node_batch.items if item is not None]
        return cls(node_batch.address, [None], [pack(CONSISTENCY_QUERY)], postponed=postponed)

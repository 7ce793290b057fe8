"""A compact representation of many commands that are sent together, stored as parallel lists.

Nearly every command succeeds on the first attempt, so only the data needed to send it is stored. A command
that must be retried is converted to an :class:`~pycluster.client.routing.batch.Item`, which tracks its
attempts.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import TYPE_CHECKING, Any

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import ResponseError
from pycluster.client.protocol.command_table import Access

if TYPE_CHECKING:
    from pycluster.client.protocol.request import Request


@attrs.define(eq=False)
class FanOut:
    """Many commands as parallel lists, indexed by command position.

    Attributes:
        payloads: The encoded commands.
        slots: The hash slot of each command, or None for any primary.
        accesses: Whether each command writes and is safe to retry.
        binary: Whether the strings in each reply stay bytes.
        request_at: Builds the request at a position, for a retry.
        requests: The commands, or None for the parts of one command, which are all alike.
        with_token: The positions of the commands that have an idempotency token.
        replies: The reply or final error of each command.
    """

    payloads: Sequence[bytes]
    slots: Sequence[int | None]
    accesses: Sequence[Access]
    binary: Sequence[bool]
    request_at: Callable[[int], Request[Any]]
    requests: Sequence[Request[Any]] | None = None
    with_token: Collection[int] = attrs.field(default=(), init=False)
    replies: list[Any] = attrs.field(init=False)

    @replies.default
    def _empty_replies(self) -> list[Any]:
        return [None] * len(self.payloads)

    def group_by_node(self, addresses: Iterable[Address | None]) -> dict[Address | None, list[int]]:
        """Group the command positions by target node."""
        by_node: defaultdict[Address | None, list[int]] = defaultdict(list)
        for position, address in enumerate(addresses):
            by_node[address].append(position)
        return by_node

    def store_replies(
        self, positions: list[int], replies: Sequence[Any]
    ) -> tuple[list[int], list[ResponseError]]:
        """Store the replies from one node.

        Args:
            positions: The positions of the commands that were sent.
            replies: Their replies in the same order. There are fewer if the connection broke.

        Returns:
            The positions that have no result, and the error replies. Rejected commands come first, in the
            order of their errors, followed by unanswered commands.
        """
        stored = self.replies
        for position, reply in zip(positions, replies, strict=False):
            stored[position] = reply
        unanswered = positions[len(replies) :]
        # Check each distinct type, because checking each reply would cost more than storing them all.
        if not any(issubclass(kind, ResponseError) for kind in set(map(type, replies))):
            return unanswered, []
        rejected = [
            position for position in positions[: len(replies)] if isinstance(stored[position], ResponseError)
        ]
        return rejected + unanswered, [stored[position] for position in rejected]

"""A compact representation of many commands that are sent together.

Nearly every command succeeds on the first attempt, so only the data needed to send it is stored. A command
that must be retried is converted to an :class:`~pycluster.client.routing.batch_items.BatchItem`, which
tracks its attempts.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Any

import attrs

from pycluster.client.errors import ResponseError
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.command_table import WRITE, Access
from pycluster.client.protocol.request import KeyReads, Request, SplitParts


@attrs.define(eq=False)
class FanOut:
    """Many commands, indexed by position.

    Attributes:
        commands: The encoded commands and their hash slots.
        request_at: Returns the request at a position.
        token_count: The number of commands that need an idempotency token.
        common_access: The access of the parts of one command, or None for the commands of a pipeline.
        binary: The positions of the commands whose replies keep their strings as bytes.
        with_token: The positions of the commands that have an idempotency token.
        replies: The reply or final error of each command.
    """

    commands: accelerator.PackedCommands
    request_at: Callable[[int], Request[Any]]
    token_count: int
    common_access: Access | None = None
    binary: Collection[int] = ()
    with_token: Collection[int] = attrs.field(default=(), init=False)
    replies: list[Any] = attrs.field(init=False)

    @replies.default
    def _empty_replies(self) -> list[Any]:
        return [None] * len(self.commands)

    @classmethod
    def from_split_parts(cls, parts: SplitParts) -> FanOut:
        """Encode the parts of a split command. Raises ``ArgumentError`` if an argument cannot be encoded."""
        operation = parts.operation
        commands = accelerator.pack_parts(
            operation.name, operation.args, operation.trailing_args, parts.slots, parts.part_indexes
        )
        token_count = len(commands) if operation.access is WRITE else 0
        return cls(commands, lambda index: parts[index].request, token_count, operation.access)

    @classmethod
    def from_key_reads(cls, reads: KeyReads, *, decodes: bool, reads_from_replicas: bool) -> FanOut:
        """Encode the reads for a client with these settings. Raises the same errors as ``resp.pack``."""
        # With READ, a batch need not inspect each request for a token, but it could choose a replica.
        access = Access.IDEMPOTENT if reads_from_replicas else Access.READ
        commands = accelerator.pack_each("GET", reads.keys)
        return cls(commands, reads.__getitem__, 0, access, range(len(commands)) if decodes else ())

    def access_at(self, position: int) -> Access:
        """Return whether a command writes and is safe to retry."""
        return self.request_at(position).access if self.common_access is None else self.common_access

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
        accelerator.scatter(self.replies, positions, replies)
        unanswered = positions[len(replies) :]
        rejected = accelerator.find_instances(replies, ResponseError)
        if not rejected:
            return unanswered, []
        return [positions[index] for index in rejected] + unanswered, [replies[index] for index in rejected]

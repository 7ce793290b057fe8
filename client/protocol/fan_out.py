"""A compact representation of many commands that are sent together.

Nearly every command succeeds on the first attempt, so only the data needed to send it is stored. A command
that must be retried is converted to an :class:`~pycluster.client.routing.batch_items.BatchItem`, which
tracks its attempts.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any, Final

from pycluster.client.errors import ResponseError, UnexpectedReplyError
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.command_table import READ, WRITE, Access
from pycluster.client.protocol.request import KeyReads, KeyUnlinks, Request, SplitParts

CHUNK_COMMANDS_MAX: Final = 5_000
CHUNK_BYTES_MAX: Final = 8 << 20
"""A chunk of requests ends with the command that reaches this size, which bounds the send buffers."""


class FanOut:
    """Many commands, indexed by position.

    Attributes:
        commands: The encoded commands and their hash slots.
        request_at: Returns the request at a position.
        token_count: The number of commands that need an idempotency token.
        common_access: The access of the parts of one command, or None for the commands of a pipeline.
        binary: The positions of the commands whose replies keep their strings as bytes.
        token_eligible: The positions that get a token if any command needs one, or None if they are unknown.
        with_token: The positions of the commands that have an idempotency token.
        decoded: The positions of the commands of a chunk whose requests decode their replies.
        replies: The reply or final error of each command.
    """

    with_token: Collection[int] = ()
    token_eligible: Sequence[int] | None = None
    decoded: Sequence[int] = ()

    def __init__(
        self,
        commands: accelerator.PackedCommands,
        request_at: Callable[[int], Request[Any]],
        token_count: int,
        common_access: Access | None = None,
        binary: Collection[int] = (),
    ) -> None:
        self.commands, self.request_at, self.token_count = commands, request_at, token_count
        self.common_access, self.binary = common_access, binary
        self.replies: list[Any] = [None] * len(commands)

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
    def from_chunk(cls, requests: Sequence[Request[Any]], decodes: bool, reads_from_replicas: bool) -> FanOut:
        """Encode as many of ``requests`` as fit into a chunk. Raises the same errors as ``resp.pack``."""
        if type(requests) is KeyReads:
            # With READ, a batch need not inspect each request for a token, but it could choose a replica.
            access = Access.IDEMPOTENT if reads_from_replicas else READ
            commands = accelerator.pack_each("GET", requests.keys)
            binary = range(len(commands)) if decodes else ()
            return cls(commands, requests.__getitem__, 0, access, binary)
        if type(requests) is KeyUnlinks:
            commands = accelerator.pack_each("UNLINK", requests.keys)
            fan_out = cls(commands, requests.__getitem__, len(commands), WRITE)
            fan_out.token_eligible = range(len(commands))
            return fan_out
        commands, token_count, eligible, is_plain = accelerator.pack_chunk(requests, CHUNK_BYTES_MAX)
        if not is_plain and len(set(slots := commands.slots())) < len(slots):
            requests = _with_ordered_scripts(requests, slots)
            commands, token_count, eligible, is_plain = accelerator.pack_chunk(requests, CHUNK_BYTES_MAX)
        fan_out = cls(commands, requests.__getitem__, token_count)
        fan_out.token_eligible = eligible
        if decodes:
            fan_out.binary = {at for at in range(len(commands)) if requests[at].binary}
        if not is_plain:
            fan_out.decoded = [at for at in range(len(commands)) if requests[at].decode is not None]
        return fan_out

    def results(self) -> list[Any]:
        """Decode the final replies of a chunk in place, and return them."""
        for at in self.decoded:
            if not isinstance(self.replies[at], Exception):
                try:
                    self.replies[at] = self.request_at(at).result(self.replies[at])
                except (UnexpectedReplyError, ResponseError) as exc:
                    self.replies[at] = exc
        return self.replies

    def binary_flags(self, positions: list[int]) -> bytes:
        """Return, for each position, 1 if the strings of its reply stay bytes and otherwise 0."""
        return bytes(map(self.binary.__contains__, positions) if self.binary else len(positions))

    def is_retry_safe(self, positions: Iterable[int]) -> bool:
        """Return whether the commands at ``positions`` are safe to retry even if they have been executed."""
        if len(self.with_token) < len(self.replies):
            for position in positions:
                if position not in self.with_token and self.access_at(position) is WRITE:
                    return False
        return True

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
        if accelerator.store_results(self.replies, positions, replies):
            return [], []
        unanswered = positions[len(replies) :]
        rejected = accelerator.find_instances(replies, ResponseError)
        return [positions[index] for index in rejected] + unanswered, [replies[index] for index in rejected]


def _with_ordered_scripts(requests: Sequence[Request[Any]], slots: list[int | None]) -> list[Request[Any]]:
    """Send a script as source if a command of its slot follows, which would overtake a NOSCRIPT retry."""
    last_of_slot = {slot: position for position, slot in enumerate(slots)}
    return [
        request.replace(args=request.noscript_fallback, noscript_fallback=None)
        if request.noscript_fallback is not None and last_of_slot[slot] > position
        else request
        for position, (request, slot) in enumerate(zip(requests, slots, strict=False))
    ]

"""The storage of a request, and the encoding of a pipeline's requests."""

from collections.abc import Callable, Sequence
from typing import Any

from pycluster.client.protocol.accelerator.pure.commands import PackedCommands
from pycluster.client.protocol.command_table import (
    IDEMPOTENT,
    OVERWRITING_COMMANDS,
    READ,
    WRITE,
    Access,
    command_name,
)
from pycluster.client.protocol.resp import Argument, encode, pack, pack_all
from pycluster.client.slots import key_slot, plain_key_slots

type PackedRequests = tuple[PackedCommands, list[int], dict[int, Callable[[Any], Any]], int]
"""The commands, the positions of those with a binary reply, the reply decoders by position, and the number of
commands that need an idempotency token.
"""


class RequestFields[R]:
    """The storage of a :class:`~pycluster.client.protocol.request.Request`, which documents the fields."""

    __slots__ = (
        "access",
        "args",
        "binary",
        "block_ms",
        "decode",
        "key",
        "noscript_fallback",
        "prelude",
        "spans_shards",
        "use_token",
    )

    def __init__(
        self,
        args: tuple[Argument, ...],
        key: Argument | None,
        access: Access,
        decode: Callable[[Any], R] | None = None,
        binary: bool = False,
        prelude: tuple[bytes, ...] = (),
        block_ms: int = 0,
        noscript_fallback: tuple[Argument, ...] | None = None,
        use_token: bool | None = None,
        spans_shards: bool = False,
    ) -> None:
        self.args = args
        self.key = key
        self.access = access
        self.decode = decode
        self.binary = binary
        self.prelude = prelude
        self.block_ms = block_ms
        self.noscript_fallback = noscript_fallback
        self.use_token = use_token
        self.spans_shards = spans_shards

    def needs_token(self, covers_overwrites: bool = False) -> bool:
        """Return whether the command gets a token. Without a key, a retry could reach another shard."""
        if self.access is WRITE if self.use_token is None else self.use_token:
            return self.key is not None
        return covers_overwrites and self.is_overwrite()

    def is_overwrite(self) -> bool:
        """Return whether the command is an idempotent write, which needs a token to be linearizable."""
        if self.access is not IDEMPOTENT or self.use_token is False or self.key is None:
            return False
        name = self.args[0]
        return (name.upper() if type(name) is str else command_name(self.args)) in OVERWRITING_COMMANDS


def pack_requests(operations: list[Any], request_type: type[Any]) -> PackedRequests | None:
    """Encode the operations of a pipeline and compute their slots.

    Returns None unless every operation is a simple, non-blocking ``request_type`` that can be encoded.
    """
    binary, decoders, token_count = [], {}, 0
    for position, request in enumerate(operations):
        if (
            type(request) is not request_type
            or request.prelude
            or request.block_ms
            or request.noscript_fallback is not None
            or request.spans_shards
        ):
            return None
        if request.binary:
            binary.append(position)
        if request.decode is not None:
            decoders[position] = request.decode
        token_count += request.needs_token()
    keys = [request.key for request in operations]
    slots: Sequence[int | None]
    try:
        payloads = pack_all([request.args for request in operations])
        slots = plain_key_slots(keys) or [None if key is None else key_slot(encode(key)) for key in keys]
    except ValueError:  # the caller encodes the commands one at a time to find the invalid ones
        return None
    return PackedCommands(payloads, slots), binary, decoders, token_count


def pack_chunk(requests: Sequence[Any], bytes_max: int) -> tuple[PackedCommands, int, list[int] | None, bool]:
    """Encode requests until their size reaches ``bytes_max``. Raises the same errors as ``resp.pack``.

    Returns:
        The commands, how many need a token, ``FanOut.token_eligible``, and whether no request has a
        decoder or a script digest.
    """
    payloads, slots, eligible, token_count, has_reads, is_plain = [], [], [], 0, False, True
    for position, request in enumerate(requests):
        if (payload := getattr(request, "payload", None)) is not None:  # a `PackedRead`
            slots.append(request.slot)
        else:
            payload = pack(request.args)
            slots.append(None if request.key is None else key_slot(encode(request.key)))
            token_count += request.needs_token()
            is_plain = is_plain and request.decode is None and request.noscript_fallback is None
        payloads.append(payload)
        if request.key is not None and request.use_token is not False:
            eligible.append(position)
            has_reads = has_reads or request.access is READ
        if (bytes_max := bytes_max - len(payload)) <= 0:
            break
    return PackedCommands(payloads, slots), token_count, None if has_reads else eligible, is_plain

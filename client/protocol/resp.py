"""RESP command encoding and reply parsing, both implemented in C by hiredis."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import chain
from typing import Any, Final

import hiredis

from pycluster.client.errors import ArgumentError, UnencodableError, UsageError, error_from_reply
from pycluster.client.protocol.reply_limits import ReplyLimits

type Argument = bytes | bytearray | memoryview | str | int | float
"""The allowed types of command arguments. ``str`` is sent as UTF-8, and numbers as their ``repr``."""

# The hiredis stub wrongly declares a tuple of exactly one item, and has no return type.
_pack: Final[Callable[[tuple[Argument, ...]], bytes]] = hiredis.pack_command  # type: ignore[assignment]

_PASSTHROUGH_TYPES: Final = frozenset((bytes, str))
_NUMBER_TYPES: Final = frozenset((int, float))

# The sentinels are built-in singletons, which keep their identity when this module is reloaded. An
# unrecognised `INCOMPLETE` would count as a reply, and every later reply would go to the wrong command.
INCOMPLETE: Final[object] = Ellipsis
"""The sentinel that :meth:`ReplyParser.next_reply` returns when it needs more bytes."""
UNANSWERED: Final[object] = NotImplemented
"""The placeholder for a reply that has not arrived yet."""


def pack(args: Sequence[Argument]) -> bytes:
    """Encode one command as RESP.

    Raises:
        ArgumentError: An argument is not an :data:`Argument`. ``bool`` is rejected too, because it is
            ambiguous whether ``True`` should be stored as ``1`` or as ``True``.
        UnencodableError: A ``str`` cannot be encoded as UTF-8.
        UsageError: An ``int`` exceeds Python's limit on decimal digits.
    """
    for arg in args:
        # hiredis accepts other types too, but not safely. The interpreter crashes if a signal handler raises
        # while hiredis converts a number. NumPy floats are sent as their repr (``np.float64(1.5)``), and a
        # strided memoryview is sent with the bytes that its stride should skip.
        if type(arg) not in _PASSTHROUGH_TYPES:
            args = list(args)
            for position, value in enumerate(args):
                if type(value) in _NUMBER_TYPES:
                    try:
                        args[position] = repr(value)
                    except ValueError as exc:
                        raise _too_many_digits(position) from exc
                elif type(value) not in _PASSTHROUGH_TYPES:
                    args[position] = encode(value, position)
            break
    try:
        return _pack(args if type(args) is tuple else tuple(args))
    except ValueError:  # the text has surrogates, which decode_responses produces for undecodable bytes
        return _pack(tuple([encode(arg, position) for position, arg in enumerate(args)]))


def pack_all(commands: Sequence[tuple[Argument, ...]]) -> list[bytes]:
    """Encode many commands like :func:`pack`. This is twice as fast if all arguments are strings."""
    if _PASSTHROUGH_TYPES.issuperset(map(type, chain.from_iterable(commands))):
        with suppress(ValueError):  # see `pack`
            return list(map(_pack, commands))
    return list(map(pack, commands))


def encode(value: Argument, position: int = 0) -> bytes:
    """Encode one argument. Raises ``ArgumentError`` or ``UnencodableError``, which report ``position``."""
    if type(value) is bytes:
        return value
    if isinstance(value, str):
        try:
            return value.encode("utf-8", "surrogateescape")
        except UnicodeEncodeError as exc:
            reason = f"{exc.reason}, in argument {position}"
            raise UnencodableError(exc.encoding, value, exc.start, exc.end, reason) from None
    if isinstance(value, int) and not isinstance(value, bool):
        try:
            return int.__repr__(value).encode("ascii")  # an enum's own repr contains its name
        except ValueError as exc:
            raise _too_many_digits(position) from exc
    if isinstance(value, float):
        return float.__repr__(value).encode("ascii")
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    raise ArgumentError(position, value)


def _too_many_digits(position: int) -> UsageError:
    return UsageError(f"argument {position} has more digits than Python converts to text; pass it as bytes")


def encode_all(values: Iterable[Argument]) -> list[bytes]:
    """Encode many arguments like :func:`encode`. Errors report positions starting at 1."""
    return [
        value.encode() if type(value) is str and value.isascii() else encode(value, position)
        for position, value in enumerate(values, start=1)
    ]


class ReplyParser:
    """An incremental RESP parser. Error replies are returned as :class:`ResponseError` objects.

    Args:
        decode: Decode strings as UTF-8. Undecodable bytes become surrogates, which :func:`pack` converts
            back.
    """

    __slots__ = ("_reader", "decodes", "feed", "gets", "has_data")

    def __init__(self, *, decode: bool) -> None:
        self._reader = hiredis.Reader(
            protocolError=hiredis.ProtocolError,
            replyError=error_from_reply,
            encoding="utf-8" if decode else None,
            errors="surrogateescape",
            notEnoughData=INCOMPLETE,
        )
        self.decodes: Final = decode
        self.gets: Final[Callable[[bool], Any]] = self._reader.gets
        """Like :meth:`next_reply`, without a Python call. Its argument must be False unless ``decodes``."""
        self.feed: Final[Callable[[bytes], None]] = ReplyLimits(self._reader).feed
        """Appends received bytes; raises ``hiredis.ProtocolError`` if a reply exceeds a limit."""
        self.has_data: Final[Callable[[], bool]] = self._reader.has_data
        """Returns whether the buffer holds leftover bytes, such as an incomplete reply."""

    def next_reply(self, binary: bool = False) -> Any:
        """Return the next complete reply, or :data:`INCOMPLETE`.

        A push message is returned as a ``hiredis.PushNotification``, which is a list.

        Args:
            binary: Return strings as bytes even if the parser decodes. Use this for binary replies such as
                that of DUMP.

        Raises:
            hiredis.ProtocolError: The stream is not valid RESP. The connection must be discarded.
        """
        # Never request decoding from a reader that has no encoding: it would use a null codec.
        return self.gets(self.decodes and not binary)

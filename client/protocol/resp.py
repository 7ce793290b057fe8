"""Encodes commands and decodes replies; hiredis does both in C."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain
from typing import Any, Final, TypeAlias

import hiredis

from pycluster.client.errors import ArgumentError, UnencodableError, error_from_reply
from pycluster.client.protocol.reply_limits import ReplyLimits

Argument: TypeAlias = bytes | bytearray | memoryview | str | int | float
"""The types of a command's arguments. str is sent as UTF-8, numbers as Python writes them."""

# The stub of hiredis says a tuple of exactly one item, and nothing of the result.
_pack: Final[Callable[[tuple[Argument, ...]], bytes]] = hiredis.pack_command  # type: ignore[assignment]

_PACKED_AS_THEY_ARE: Final = frozenset((bytes, str))
_NUMBERS: Final = frozenset((int, float))

INCOMPLETE: Final = object()
"""The result of :meth:`ReplyParser.next_reply` if more bytes are needed."""


def pack(args: Sequence[Argument]) -> bytes:
    """The bytes of one command on the wire.

    Raises:
        ArgumentError: an argument is of another type than :data:`Argument`; bool too, since nobody knows
            whether ``True`` should be stored as ``1`` or as ``True``.
        UnencodableError: a str has no form in UTF-8.
    """
    for arg in args:
        # hiredis accepts other types too. With numbers, the interpreter crashes if a signal handler raises at
        # that moment, and some are sent wrongly: NumPy's floats by their repr (``np.float64(1.5)``), and a
        # memoryview with steps with the bytes that it skips.
        if type(arg) not in _PACKED_AS_THEY_ARE:
            args = list(args)
            for position, one in enumerate(args):
                if type(one) in _NUMBERS:
                    args[position] = repr(one)
                elif type(one) not in _PACKED_AS_THEY_ARE:
                    args[position] = encode(one, position)
            break
    try:
        return _pack(args if type(args) is tuple else tuple(args))
    except ValueError:  # text with surrogates, which decode_responses makes from undecodable bytes
        return _pack(tuple([encode(arg, position) for position, arg in enumerate(args)]))


def pack_all(commands: Sequence[tuple[Argument, ...]]) -> list[bytes]:
    """:func:`pack` for many commands; if they have nothing but strings, it takes half the time."""
    if _PACKED_AS_THEY_ARE.issuperset(map(type, chain.from_iterable(commands))):
        with suppress(ValueError):  # see `pack`
            return list(map(_pack, commands))
    return list(map(pack, commands))


def template(name: str, count: int) -> bytes:
    """A command with ``count`` arguments, to be filled in with ``%``: for each its length and its bytes."""
    return b"*%d\r\n$%d\r\n%b\r\n" % (count + 1, len(name), name.encode()) + b"$%d\r\n%b\r\n" * count


def encode(value: Argument, position: int = 0) -> bytes:
    """The bytes one argument is sent as; raises ArgumentError or UnencodableError for ``position``."""
    if type(value) is bytes:
        return value
    if isinstance(value, str):
        try:
            return value.encode("utf-8", "surrogateescape")
        except UnicodeEncodeError as exc:
            reason = f"{exc.reason}, in argument {position}"
            raise UnencodableError(exc.encoding, value, exc.start, exc.end, reason) from None
    if isinstance(value, int) and not isinstance(value, bool):
        return int.__repr__(value).encode("ascii")  # an enum's own repr contains its name
    if isinstance(value, float):
        return float.__repr__(value).encode("ascii")
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    raise ArgumentError(position, value)


def encode_all(values: Iterable[Argument]) -> list[bytes]:
    """:func:`encode` for many arguments, the first at position 1."""
    return [
        value.encode() if type(value) is str and value.isascii() else encode(value, position)
        for position, value in enumerate(values, start=1)
    ]


class ReplyParser:
    """Reads replies from bytes in pieces of any size. Error replies become :class:`ResponseError` objects.

    Args:
        decode: strings as str (UTF-8; undecodable bytes become surrogates, which :func:`pack` turns back).
    """

    __slots__ = ("_decode", "_reader", "feed")

    def __init__(self, *, decode: bool) -> None:
        self._reader = hiredis.Reader(
            protocolError=hiredis.ProtocolError,
            replyError=error_from_reply,
            encoding="utf-8" if decode else None,
            errors="surrogateescape",
            notEnoughData=INCOMPLETE,
        )
        self._decode = decode
        self.feed: Final[Callable[[bytes], None]] = ReplyLimits(self._reader).feed
        """Appends received bytes; raises ``hiredis.ProtocolError`` if a reply exceeds a limit."""

    def next_reply(self, binary: bool = False) -> Any:
        """The next whole reply, or :data:`INCOMPLETE`.

        A push message comes out as ``hiredis.PushNotification``, a list.

        Args:
            binary: strings as bytes whatever the parser decodes; for replies that are no text, such as
                DUMP's.

        Raises:
            hiredis.ProtocolError: the stream is not RESP; the connection is of no more use.
        """
        # A reader without an encoding would decode with a null codec if it were told to decode.
        return self._reader.gets(self._decode and not binary)

    def whole_replies(self) -> Iterator[Any]:
        """What :meth:`next_reply` gives until more bytes are needed, without a call in Python for each."""
        return iter(partial(self._reader.gets, self._decode), INCOMPLETE)

    def has_data(self) -> bool:
        """Whether bytes are left that do not make a whole reply."""
        return bool(self._reader.has_data())

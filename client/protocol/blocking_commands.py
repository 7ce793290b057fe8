"""Determines how long a blocking command, such as BLPOP, may wait on the server."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from pycluster.client.protocol.resp import Argument, encode

FOREVER_MS: Final = 2**31 - 1
"""About 24 days, the longest socket timeout that the operating system supports."""

_TIMEOUT_S_ARG_INDEX: Final[Mapping[str, int]] = {
    **dict.fromkeys(("BLPOP", "BRPOP", "BZPOPMIN", "BZPOPMAX", "BRPOPLPUSH"), -1),
    "BLMOVE": -1,
    "BLMPOP": 1,
    "BZMPOP": 1,
}
"""The argument index of each command's timeout, for commands whose timeout is in seconds."""
_TIMEOUT_MS_ARG_INDEX: Final[Mapping[str, int]] = {"WAIT": -1, "WAITAOF": -1}
_STREAM_READ_COMMANDS: Final = ("XREAD", "XREADGROUP")

BLOCKING_COMMANDS: Final = frozenset((*_TIMEOUT_S_ARG_INDEX, *_TIMEOUT_MS_ARG_INDEX, *_STREAM_READ_COMMANDS))


def block_timeout_ms(name: str, args: Sequence[Argument]) -> int:
    """Return how long a command may block on the server in milliseconds, or 0 if it does not block."""
    try:
        if name in _STREAM_READ_COMMANDS:
            return _parse_block_option(args)
        limit_ms = (
            float(args[_TIMEOUT_S_ARG_INDEX[name]]) * 1_000
            if name in _TIMEOUT_S_ARG_INDEX
            else float(args[_TIMEOUT_MS_ARG_INDEX[name]])
        )
    except (IndexError, ValueError):
        return 0  # malformed arguments: let the server report the error
    return round(limit_ms) if 0 < limit_ms < FOREVER_MS else FOREVER_MS


def _parse_block_option(args: Sequence[Argument]) -> int:
    for position, arg in enumerate(args[:-1]):
        option = encode(arg, position).upper()
        if option == b"STREAMS":
            break
        if option == b"BLOCK":
            return int(args[position + 1]) or FOREVER_MS
    return 0

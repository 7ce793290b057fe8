"""Determines how long a blocking command, such as BLPOP, may wait on the server."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from pycluster.client.protocol.command_table import command_name
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument, encode

FOREVER_MS: Final = 2**31 - 1
"""About 24 days, the longest socket timeout that the operating system supports."""

ROUND_SPARE_MS_MIN: Final = 5_000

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
    except IndexError, ValueError:
        return 0  # malformed arguments: let the server report the error
    return round(limit_ms) if 0 < limit_ms < FOREVER_MS else FOREVER_MS


def with_block_timeout[R](request: Request[R], block_ms: int) -> Request[R]:
    """Return a copy of a blocking command that blocks for ``block_ms``, which must be positive."""
    name, args = command_name(request.args), list(request.args)
    if name in _TIMEOUT_S_ARG_INDEX:
        args[_TIMEOUT_S_ARG_INDEX[name]] = block_ms / 1_000
    elif name in _STREAM_READ_COMMANDS:
        args[_block_option_index(args)] = block_ms
    return request.replace(args=tuple(args), block_ms=block_ms)


def blocking_rounds(
    request: Request[Any], timeout_ms: int, round_ms: int, monotonic_ms: Callable[[], int]
) -> Iterator[tuple[Request[Any], int]]:
    """Split a long wait into commands that block for at most ``round_ms``, and yield each with its timeout.

    The caller continues while the replies are null.
    """
    first_ms = monotonic_ms()
    while True:
        start_ms = monotonic_ms()
        block_ms = min(round_ms, max(1, request.block_ms - (start_ms - first_ms)))
        # The extra time covers retries, and a node that has paused writes. The session outlives both.
        round_timeout_ms = block_ms + max(round_ms * 3 // 4, ROUND_SPARE_MS_MIN)
        yield (
            with_block_timeout(request, block_ms),
            min(round_timeout_ms, max(1, timeout_ms - (start_ms - first_ms))),
        )
        end_ms = monotonic_ms()
        # An early null reply comes from CLIENT UNBLOCK.
        if block_ms < round_ms or end_ms - start_ms < 0.95 * block_ms:
            return


def _parse_block_option(args: Sequence[Argument]) -> int:
    index = _block_option_index(args)
    return index and (int(args[index]) or FOREVER_MS)


def _block_option_index(args: Sequence[Argument]) -> int:
    """Return the index of the value of BLOCK, or 0 if the option is absent."""
    for position, arg in enumerate(args[:-1]):
        option = encode(arg, position).upper()
        if option == b"STREAMS":
            break
        if option == b"BLOCK":
            return position + 1
    return 0

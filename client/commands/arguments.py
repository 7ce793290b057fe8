"""Helpers that convert the parameters of typed command methods to command arguments."""

import datetime
from collections.abc import Iterable, Mapping
from itertools import chain
from typing import Any, Literal

from pycluster.client.errors import UsageError
from pycluster.client.protocol.resp import Argument

type OneOrMany = Argument | Iterable[Argument]
"""A single argument or an iterable of arguments."""

type Duration = int | datetime.timedelta
"""A duration. An integer is interpreted in the command's unit (seconds or milliseconds)."""
type Timestamp = int | datetime.datetime
"""A point in time. An integer is a Unix timestamp in the command's unit (seconds or milliseconds)."""

ExpireCondition = Literal["NX", "XX", "GT", "LT"]
"""Set the expiry only if the key has no expiry (NX), if it has an expiry (XX), or if the new expiry is later
(GT) or earlier (LT).
"""

type CommandArgs = tuple[Argument, ...]


def flatten_args(first: OneOrMany, others: Iterable[Argument] = ()) -> CommandArgs:
    """Flatten the arguments into one tuple, so that ``f("a", "b")`` and ``f(["a", "b"])`` are equivalent.

    A string such as ``"ab"`` counts as one argument.
    """
    if isinstance(first, (str, bytes, bytearray, memoryview, int, float)):
        return (first, *others)
    return (*first, *others)


def split_command_name(args: CommandArgs) -> CommandArgs:
    """Split a first argument that holds both command and subcommand, such as redis-py's ``"CONFIG GET"``."""
    if args and isinstance(args[0], str):
        return (*args[0].split(), *args[1:])
    return args


def flag_args(**values: bool) -> CommandArgs:
    """Return the upper-case names of the keyword arguments that are true."""
    return tuple(name.upper() for name, value in values.items() if value)


def options(**given: Argument | None) -> CommandArgs:
    """Return the upper-case name and the value of each keyword argument that is not None, as a flat tuple."""
    return tuple(arg for name, value in given.items() if value is not None for arg in (name.upper(), value))


def check_mutually_exclusive(**values: Any) -> None:
    """Raise ``UsageError`` if more than one of these mutually exclusive options is set."""
    names = [name for name, value in values.items() if value is not None and value is not False]
    if len(names) > 1:
        raise UsageError(f"{' and '.join(names)} are mutually exclusive")


def to_seconds(duration: Duration) -> int:
    """Convert a duration to whole seconds."""
    return int(duration.total_seconds()) if isinstance(duration, datetime.timedelta) else duration


def to_milliseconds(duration: Duration) -> int:
    """Convert a duration to whole milliseconds."""
    return (
        duration // datetime.timedelta(milliseconds=1)
        if isinstance(duration, datetime.timedelta)
        else duration
    )


def to_unix_seconds(timestamp: Timestamp) -> int:
    """Convert a point in time to a Unix timestamp in seconds."""
    return int(timestamp.timestamp()) if isinstance(timestamp, datetime.datetime) else timestamp


def to_unix_milliseconds(timestamp: Timestamp) -> int:
    """Convert a point in time to a Unix timestamp in milliseconds."""
    return int(timestamp.timestamp() * 1_000) if isinstance(timestamp, datetime.datetime) else timestamp


def expiry_args(
    ex: Duration | None = None,
    px: Duration | None = None,
    exat: Timestamp | None = None,
    pxat: Timestamp | None = None,
) -> CommandArgs:
    """Return the EX, PX, EXAT or PXAT arguments. Raises ``UsageError`` if more than one is set."""
    candidates: list[CommandArgs] = []
    if ex is not None:
        candidates.append(("EX", to_seconds(ex)))
    if px is not None:
        candidates.append(("PX", to_milliseconds(px)))
    if exat is not None:
        candidates.append(("EXAT", to_unix_seconds(exat)))
    if pxat is not None:
        candidates.append(("PXAT", to_unix_milliseconds(pxat)))
    if len(candidates) > 1:
        raise UsageError(
            f"specify only one expiry option, not {' and '.join(str(name) for name, _ in candidates)}"
        )
    return candidates[0] if candidates else ()


def flatten_mapping(mapping: Mapping[Any, Argument]) -> CommandArgs:
    """Flatten a mapping into alternating keys and values."""
    return tuple(chain.from_iterable(mapping.items()))

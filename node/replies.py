"""Reply types for command handlers: plain Python values, plus classes for RESP-specific types.

These types keep handlers independent of the engine and testable without it. ``control.py`` converts the
replies.
"""

from collections.abc import Mapping, Sequence
from typing import Final

import attrs


class CommandError(Exception):
    """Raised by a handler to send an error reply. The message starts with the error code, such as ``ERR``."""


@attrs.frozen
class SimpleString:
    """A simple string, such as ``OK``."""

    text: str


@attrs.frozen
class VerbatimString:
    """Human-readable text: a verbatim string in RESP3, or a bulk string in RESP2."""

    text: str


@attrs.frozen
class NoReply:
    """Send no reply, because the process is about to exit and close its connections."""


OK: Final = SimpleString("OK")
NO_REPLY: Final = NoReply()

type PlainValue = str | bytes | int | Sequence["PlainValue"] | Mapping[str, "PlainValue"] | None
type CommandReply = SimpleString | VerbatimString | NoReply | PlainValue


def ok_or_raise(problem: str) -> CommandReply:
    """Return OK if `problem` is empty. Otherwise raise it as a `CommandError`."""
    if problem:
        raise CommandError(f"ERR {problem}")
    return OK

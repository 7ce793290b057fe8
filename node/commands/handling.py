"""The interface of handlers for commands that the engine delegates to Python, and integer arguments."""

import re
from collections.abc import Awaitable, Callable, Mapping

import attrs

from pycluster.node.replies import CommandError, CommandReply

# Redis is stricter than `int`: it rejects "+1", "01" and "1 ".
_INTEGER_PATTERN = re.compile(rb"-?[1-9][0-9]{0,18}|0")


@attrs.frozen(kw_only=True)
class CommandCall:
    """A command invocation: the arguments after the name and any subcommand, and the local address it arrived
    on.

    The engine has already checked the arity.
    """

    arguments: tuple[bytes, ...] = ()
    local_address: str = ""


type Handler = Callable[[CommandCall], CommandReply | Awaitable[CommandReply]]
"""Returns the reply to a call, or an awaitable if the handler must wait. A raised `CommandError` becomes an
error reply.
"""

type HandlerTable = Mapping[str, Handler]
"""Handlers by upper-case command name. The key of a subcommand is ``NAME SUBCOMMAND``."""


def parse_integer(argument: bytes) -> int | None:
    """Parse a signed 64-bit integer, or return None if the argument is not such an integer."""
    number = int(argument) if _INTEGER_PATTERN.fullmatch(argument) else None
    return number if number is not None and -(2**63) <= number < 2**63 else None


def require_integer(argument: bytes) -> int:
    """Like `parse_integer`, but raise `CommandError` for an invalid argument."""
    if (number := parse_integer(argument)) is None:
        raise CommandError("ERR value is not an integer or out of range")
    return number

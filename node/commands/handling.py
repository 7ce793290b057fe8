"""The interface of handlers for commands that the engine delegates to Python."""

from collections.abc import Awaitable, Callable, Mapping
from typing import TypeAlias

import attrs

from pycluster.node.replies import CommandReply


@attrs.frozen(kw_only=True)
class CommandCall:
    """A command invocation: the arguments after the name and any subcommand, and the local address it arrived
    on.

    The engine has already checked the arity.
    """

    arguments: tuple[bytes, ...] = ()
    local_address: str = ""


Handler: TypeAlias = Callable[[CommandCall], CommandReply | Awaitable[CommandReply]]
"""Returns the reply to a call, or an awaitable if the handler must wait. A raised `CommandError` becomes an
error reply.
"""

HandlerTable: TypeAlias = Mapping[str, Handler]
"""Handlers by upper-case command name. The key of a subcommand is ``NAME SUBCOMMAND``."""

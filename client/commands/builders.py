"""Builds requests from command arguments. The command table supplies the key position and retry safety."""

from collections.abc import Callable
from typing import Any, Final

from pycluster.client.protocol.blocking_commands import block_timeout_ms
from pycluster.client.protocol.command_table import Access, CommandTable
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument

_BUILT_IN_COMMANDS: Final = CommandTable()


def request(*args: Argument, decode: Callable[[Any], Any] | None = None) -> Request[Any]:
    """Build the request for a command in the built-in command table."""
    spec = _BUILT_IN_COMMANDS.find(args)
    assert spec is not None, f"{args[0]!r} is not in the command table"
    return Request(args, spec.first_key(args), spec.access, decode)


def scan_request(*args: Argument, decode: Callable[[Any], Any]) -> Request[Any]:
    """Build the request for one page of a collection. It ignores ``read_from``, which could send each page to
    another node, where the scan would have to start again.
    """
    return Request(args, args[1], Access.IDEMPOTENT, decode)


def blocking_request(*args: Argument, decode: Callable[[Any], Any] | None = None) -> Request[Any]:
    """Build the request for a blocking command, and record how long it may block on the server."""
    built = request(*args, decode=decode)
    built.block_ms = block_timeout_ms(str(args[0]), args)
    return built

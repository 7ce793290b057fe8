"""Builds requests from command arguments. The command table supplies the key position and retry safety."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from pycluster.client.protocol.blocking_commands import block_ms
from pycluster.client.protocol.command_table import CommandTable
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument

_BUILT_IN: Final = CommandTable()


def request(*words: Argument, decode: Callable[[Any], Any] | None = None) -> Request[Any]:
    """Build the request for a command in the built-in command table."""
    spec = _BUILT_IN.find(words)
    assert spec is not None, f"{words[0]!r} is not in the command table"
    return Request(words, spec.first_key(words), spec.access, decode)


def blocking(*words: Argument, decode: Callable[[Any], Any] | None = None) -> Request[Any]:
    """Build the request for a blocking command, and record how long it may block on the server."""
    made = request(*words, decode=decode)
    made.block_ms = block_ms(str(words[0]), words)
    return made

"""Routes the commands of a search cursor, which exists only on the node that opened it."""

from __future__ import annotations

from typing import Final, TypeVar

from pycluster.client.protocol.command_table import Access, command_name
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import encode

R = TypeVar("R")

CURSOR_COMMANDS: Final = frozenset({"FT.AGGREGATE", "FT.CURSOR"})


def pin_cursor_request(request: Request[R]) -> Request[R]:
    """Route a request that opens or uses a cursor as if the index name were a key, and return the request.

    All commands of a cursor then reach the same primary without any state in the client. A request of
    :data:`CURSOR_COMMANDS` that involves no cursor is unchanged.
    """
    args = request.args
    if len(args) < 3:
        return request
    if command_name(args) == "FT.CURSOR":
        request.key, request.use_token = args[2], False
    elif any(encode(arg).upper() == b"WITHCURSOR" for arg in args[3:]):
        # A read could go to a replica. A retry only leaves an unused cursor, which expires.
        request.key, request.access = args[1], Access.IDEMPOTENT
    return request

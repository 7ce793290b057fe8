"""Routes search commands. They have no key and cover all shards, but some need a particular node."""

from typing import Final

from pycluster.client.protocol.command_table import BUILT_IN_SPECS, Access, command_name
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import encode

_CHANGE_COMMANDS: Final = frozenset({"FT.ALIASADD", "FT.ALIASDEL", "FT.ALTER", "FT.CREATE", "FT.DROPINDEX"})
SEARCH_COMMANDS: Final = frozenset(name for name in BUILT_IN_SPECS if name.startswith("FT."))


def route_by_name[R](request: Request[R]) -> Request[R]:
    """Mark a search request as covering all shards, route it by its index name if needed, and return it.

    All commands of a cursor then reach the node that opened it, without any state in the client. A change of
    a definition gets an idempotency token, and its retry reaches the shard that recorded the token.
    """
    args, name = request.args, command_name(request.args)
    request.spans_shards = name in SEARCH_COMMANDS
    if name in _CHANGE_COMMANDS and len(args) > 1:
        request.key = args[1]
    elif name == "FT.CURSOR" and len(args) > 2:
        request.key, request.use_token = args[2], False
    elif name == "FT.AGGREGATE" and any(encode(arg).upper() == b"WITHCURSOR" for arg in args[3:]):
        # A read could go to a replica. A retry only leaves an unused cursor, which expires.
        request.key, request.access = args[1], Access.IDEMPOTENT
    return request

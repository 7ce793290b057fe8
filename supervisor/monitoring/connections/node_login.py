"""Authenticates the CLI and the supervisor to a node, independently of the node's ACL users."""

import socket

import hiredis

from pycluster.runtime.member_login import WRONG_SECRET_MESSAGE, Args, new_login
from pycluster.supervisor.monitoring.connections.exchange import (
    Exchange,
    pack_command,
    request_replies,
    run_exchange_blocking,
)

REPLY_BYTES_MAX = 4_096


def log_in(secret: str) -> Exchange[None]:
    """Authenticate mutually with the cluster secret, unless it is empty. Raises `OSError` on failure."""
    if not secret:
        return
    login = new_login(secret)
    reply: object = None
    args: Args | None = login.challenge_command
    while args is not None:
        [reply] = yield from request_replies(pack_command(args), 1, bytes_max=REPLY_BYTES_MAX)
        args = login.feed(reply if isinstance(reply, str) else "")
    if not login.is_authenticated:
        # A node with a different secret replies WRONGPASS. Other errors, such as too many clients, are passed
        # on.
        is_busy = isinstance(reply, hiredis.ReplyError) and not str(reply).startswith("WRONGPASS")
        raise PermissionError(str(reply) if is_busy else WRONG_SECRET_MESSAGE)


def log_in_blocking(connection: socket.socket, secret: str) -> None:
    """Run `log_in` on a blocking socket."""
    run_exchange_blocking(connection, log_in(secret))

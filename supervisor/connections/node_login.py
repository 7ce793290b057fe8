"""Authenticates the CLI and the supervisor to a node, independently of the node's ACL users."""

import socket
from collections.abc import Generator
from typing import TYPE_CHECKING

import hiredis

from pycluster.runtime.member_login import WRONG_SECRET_MESSAGE, Args, MemberLogin, new_login

if TYPE_CHECKING:
    import trio

RECEIVE_BYTES = 4_096


async def log_in(stream: "trio.abc.Stream", secret: str) -> None:
    """Authenticate mutually with the cluster secret. Raises `OSError` on failure."""
    steps = _handshake(new_login(secret))
    to_send = next(steps)
    try:
        while True:
            await stream.send_all(to_send)
            to_send = steps.send(bytes(await stream.receive_some(RECEIVE_BYTES)))
    except StopIteration:
        return


def log_in_blocking(connection: socket.socket, secret: str) -> None:
    """Blocking version of `log_in`."""
    steps = _handshake(new_login(secret))
    to_send = next(steps)
    try:
        while True:
            connection.sendall(to_send)
            to_send = steps.send(connection.recv(RECEIVE_BYTES))
    except StopIteration:
        return


def _handshake(login: MemberLogin) -> Generator[bytes, bytes, None]:
    """The sans-I/O handshake: yields bytes to send (possibly empty). The caller passes the received bytes
    back with `send`.
    """
    reader = hiredis.Reader(encoding="utf-8", errors="replace")
    reply: object = None
    args: Args | None = login.challenge_command
    while args is not None:
        # hiredis annotates its argument as a 1-tuple.
        data = yield hiredis.pack_command(args)  # type: ignore[arg-type]
        try:
            while data:
                reader.feed(data)
                if (reply := reader.gets()) is not False:
                    break
                data = yield b""
            else:
                raise ConnectionError("the node closed the connection")
        except hiredis.ProtocolError as exc:
            raise ConnectionError(f"the server's reply is not valid RESP: {exc}") from exc
        args = login.feed(reply if isinstance(reply, str) else "")
    if not login.is_authenticated:
        # A node with a different secret replies WRONGPASS. Other errors, such as too many clients, are passed
        # on.
        is_busy = isinstance(reply, hiredis.ReplyError) and not str(reply).startswith("WRONGPASS")
        raise PermissionError(str(reply) if is_busy else WRONG_SECRET_MESSAGE)

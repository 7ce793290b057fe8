"""The handshake of a new connection: protocol, login and name."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, TypeAlias

from pycluster.client.address import Address
from pycluster.client.errors import AuthenticationError, ConnectionFailedError, LoadingError, ResponseError
from pycluster.client.options import ClientOptions, ReadFrom
from pycluster.client.unix_sockets import QUESTION
from pycluster.runtime.member_login import INTERNAL_USER, new_login

Greeting: TypeAlias = Generator[list[tuple[str | int, ...]], list[Any], int]
"""Yields commands to send together, gets their replies, and returns the protocol version."""

LIBRARY_NAME = "pycluster"


def greet(options: ClientOptions, address: Address, own_address: str = "") -> Greeting:
    """Choose a protocol and log in.

    RESP3 is offered first; a server that does not know HELLO or version 3 is spoken to in RESP2.
    A node on this machine is asked for its Unix socket; ``own_address`` is ours, as
    :func:`~pycluster.client.unix_sockets.own_address` has it.

    Raises:
        AuthenticationError: user name or password are missing or wrong.
        LoadingError: the server will serve later.
        ConnectionFailedError: it refuses us for another reason, such as too many clients.
    """
    login: tuple[str, ...] = ()
    if options.password is not None:
        login = ("AUTH", options.username or "default", options.password)
    if options.username == INTERNAL_USER:
        yield from _log_in_as_member(options.password or "")
        login = ()
    protocol = 2
    if options.protocol == 3:
        (reply,) = yield [("HELLO", 3, *login)]
        if not isinstance(reply, ResponseError):
            protocol = 3
        elif reply.code != "NOPROTO" and not reply.message.lower().startswith("err unknown command"):
            raise _refusal(reply, address)
    needed: list[tuple[str | int, ...]] = []
    if protocol == 2 and login:
        # Servers older than ACLs also understand a password without a user.
        needed.append(login if options.username else ("AUTH", login[-1]))
    if options.database:
        needed.append(("SELECT", options.database))
    if options.client_name:
        needed.append(("CLIENT", "SETNAME", options.client_name))
    # Commands that some servers do not know, and that are optional; READONLY fails where there is no cluster.
    welcome: list[tuple[str | int, ...]] = [("CLIENT", "SETINFO", "LIB-NAME", LIBRARY_NAME)]
    if options.read_from is not ReadFrom.PRIMARY:
        welcome.append(("READONLY",))
    if asks_for_socket := bool(options.unix_sockets and own_address and options.ssl_context is None):
        welcome.append(QUESTION)
    replies = yield [*needed, *welcome]
    for reply in replies[: len(needed)]:
        if isinstance(reply, ResponseError):
            raise _refusal(reply, address)
    if asks_for_socket:
        options.known_sockets.hear(address, replies[-1], own_address)
    return protocol


def _log_in_as_member(secret: str) -> Generator[list[tuple[str | int, ...]], list[Any], None]:
    """Log in as one of the cluster's own tools, which may do everything; the secret does not leave the
    process."""
    login = new_login(secret)
    words: tuple[str, ...] | None = login.question
    while words is not None:
        (reply,) = yield [words]
        # The parser returns bytes or str, as the user of the client wants it.
        reply = reply.decode("utf-8", "replace") if isinstance(reply, bytes) else reply
        words = login.feed(reply if isinstance(reply, str) else "")
    if not login.is_let_in:
        raise AuthenticationError("WRONGPASS the node does not take us for one of its cluster")


def _refusal(error: ResponseError, address: Address) -> Exception:
    if isinstance(error, (AuthenticationError, LoadingError)):
        return error
    return ConnectionFailedError(address, f"refused: {error.message}")

"""The connection handshake: protocol negotiation, authentication and client name."""

from __future__ import annotations

from collections.abc import Generator
from typing import Any, TypeAlias

from pycluster.client.address import Address
from pycluster.client.errors import AuthenticationError, ConnectionFailedError, LoadingError, ResponseError
from pycluster.client.options import ClientOptions, ReadFrom
from pycluster.client.protocol.tokens import CONSISTENCY_QUERY, SUPPORT_QUERY
from pycluster.client.unix_sockets import DISCOVERY_COMMAND
from pycluster.runtime.member_login import INTERNAL_USER, new_login

HandshakeSteps: TypeAlias = Generator[list[tuple[str | int, ...]], list[Any], int]
"""A generator that yields batches of commands, receives their replies, and returns the protocol version."""

LIBRARY_NAME = "pycluster"
_DATABASE_HINT = "; select a lower database, or raise cluster-databases (databases on a standalone server)"


def handshake_steps(options: ClientOptions, address: Address, own_address: str = "") -> HandshakeSteps:
    """Negotiate the protocol and authenticate.

    Tries RESP3 first and falls back to RESP2 if the server does not support HELLO or version 3. A node on the
    same machine is queried for its Unix socket. ``own_address`` is the client's local address, as returned by
    :func:`~pycluster.client.unix_sockets.own_address`.

    Raises:
        AuthenticationError: the user name or password is missing or wrong.
        LoadingError: the server is not ready to serve requests yet.
        ConnectionFailedError: the server refused the connection for another reason, such as too many clients.
    """
    login: tuple[str, ...] = ()
    if options.password is not None:
        login = ("AUTH", options.username or "default", options.password)
    if options.username == INTERNAL_USER:
        yield from _authenticate_internal(options.password or "")
        login = ()
    protocol = 2
    if options.protocol == 3:
        (reply,) = yield [("HELLO", 3, *login)]
        if not isinstance(reply, ResponseError):
            protocol = 3
        elif reply.code != "NOPROTO" and not reply.message.lower().startswith("err unknown command"):
            raise _handshake_error(reply, address)
    required: list[tuple[str | int, ...]] = []
    if protocol == 2 and login:
        # Use the password-only form where possible, because servers that predate ACLs support it too.
        required.append(login if options.username else ("AUTH", login[-1]))
    if options.database:
        required.append(("SELECT", options.database))
    if options.client_name:
        required.append(("CLIENT", "SETNAME", options.client_name))
    # Optional commands whose errors are ignored. Some servers lack them, and READONLY fails outside cluster
    # mode.
    optional: list[tuple[str | int, ...]] = [("CLIENT", "SETINFO", "LIB-NAME", LIBRARY_NAME)]
    if options.idempotency_tokens:
        optional.insert(0, SUPPORT_QUERY)
    if options.read_from is not ReadFrom.PRIMARY:
        optional.append(("READONLY",))
    if query_unix_socket := bool(options.unix_sockets and own_address and options.ssl_context is None):
        optional.append(DISCOVERY_COMMAND)
    replies = yield [*required, *optional]
    for reply in replies[: len(required)]:
        if isinstance(reply, ResponseError):
            raise _handshake_error(reply, address)
    if options.idempotency_tokens:
        options.tokens.handle_support_reply(replies[len(required)])
    if query_unix_socket:
        options.known_sockets.handle_discovery_reply(address, replies[-1], own_address)
    if options.tokens.is_consistency_query_due():
        (reply,) = yield [CONSISTENCY_QUERY]
        options.tokens.handle_consistency_reply(reply)
    return protocol


def check_admitted(reply: Any, address: Address) -> Any:
    """Return a handshake reply, or raise ConnectionFailedError if the server has too many clients.

    Such a server sends one error and disconnects, so the remaining replies of the batch never arrive.
    """
    if isinstance(reply, ResponseError) and reply.message.startswith("ERR max number of clients"):
        raise _handshake_error(reply, address)
    return reply


def _authenticate_internal(secret: str) -> Generator[list[tuple[str | int, ...]], list[Any], None]:
    """Authenticate as an internal cluster tool, with full permissions. The secret itself is never sent."""
    login = new_login(secret)
    args: tuple[str, ...] | None = login.challenge_command
    while args is not None:
        (reply,) = yield [args]
        # The parser returns bytes or str, depending on `decode_responses`.
        reply = reply.decode("utf-8", "replace") if isinstance(reply, bytes) else reply
        args = login.feed(reply if isinstance(reply, str) else "")
    if not login.is_authenticated:
        raise AuthenticationError("WRONGPASS the node rejected the cluster secret")


def _handshake_error(error: ResponseError, address: Address) -> Exception:
    if isinstance(error, (AuthenticationError, LoadingError)):
        return error
    hint = _DATABASE_HINT if error.message.endswith("DB index is out of range") else ""
    return ConnectionFailedError(address, f"refused: {error.message}{hint}")

"""The connection handshake: protocol negotiation, authentication and client name."""

from collections.abc import Generator
from typing import Any

from pycluster.client.address import Address
from pycluster.client.errors import AuthenticationError, ConnectionFailedError, LoadingError, ResponseError
from pycluster.client.options import ClientOptions, ReadFrom
from pycluster.client.protocol.tokens import CONSISTENCY_QUERY, SUPPORT_QUERY
from pycluster.client.unix_sockets import DISCOVERY_COMMAND
from pycluster.runtime.member_login import INTERNAL_USER, new_login

type HandshakeSteps = Generator[list[tuple[str | int, ...]], list[Any], int]
"""A generator that yields batches of commands, receives their replies, and returns the protocol version."""

LIBRARY_NAME = "pycluster"
_DATABASE_HINT = "; select a lower database, or raise cluster-databases (databases on a standalone server)"


def handshake_steps(options: ClientOptions, address: Address, own_address: str = "") -> HandshakeSteps:
    """Negotiate the protocol and authenticate, in one pipeline.

    Tries RESP3 first and falls back to RESP2 if the server does not support HELLO or version 3. A node on the
    same machine is queried for its Unix socket. ``own_address`` is the client's local address, as returned by
    :func:`~pycluster.client.unix_sockets.own_address`.

    Raises:
        AuthenticationError: the user name or password is missing or wrong, or protected mode is on.
        LoadingError: the server is not ready to serve requests yet.
        ConnectionFailedError: the server refused the connection for another reason, such as too many clients.
    """
    login: tuple[str, ...] = ()
    if options.password is not None:
        login = ("AUTH", options.username or "default", options.password)
    if options.username == INTERNAL_USER:
        yield from _authenticate_internal(options.password or "")
        login = ()
    required: list[tuple[str | int, ...]] = []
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
    if query_consistency := options.tokens.is_consistency_query_due():
        optional.append(CONSISTENCY_QUERY)
    protocol = options.protocol
    if protocol == 3:
        replies = yield [("HELLO", 3, *login), *required, *optional]
    if protocol == 2 or _lacks_resp3(replies[0]):
        protocol = 2
        if login:
            # Use the password-only form where possible, because servers that predate ACLs support it too.
            required.insert(0, login if options.username else ("AUTH", login[-1]))
        replies = yield [*required, *optional]
    for reply in replies[: -len(optional)]:
        if isinstance(reply, ResponseError):
            raise _handshake_error(reply, address)
    reply_to = dict(zip(optional, replies[-len(optional) :], strict=True))
    if options.idempotency_tokens:
        options.tokens.handle_support_reply(reply_to[SUPPORT_QUERY])
    if query_unix_socket:
        options.known_sockets.handle_discovery_reply(address, reply_to[DISCOVERY_COMMAND], own_address)
    if options.tokens.is_consistency_query_due():
        # Only pycluster is sent CONFIG, so a client's first connection must identify the server first.
        (reply,) = replies[-1:] if query_consistency else (yield [CONSISTENCY_QUERY])
        options.tokens.handle_consistency_reply(reply)
    return protocol


def _lacks_resp3(reply: Any) -> bool:
    return isinstance(reply, ResponseError) and (
        reply.code == "NOPROTO" or reply.message.lower().startswith("err unknown command")
    )


def check_admitted(reply: Any, address: Address) -> Any:
    """Return a handshake reply, or raise the error of a server that is full or in protected mode.

    Such a server may send one error and disconnect, so that the remaining replies of the batch never arrive.
    """
    if isinstance(reply, ResponseError) and reply.message.startswith(("ERR max number of clients", "DENIED")):
        raise _handshake_error(reply, address)
    return reply


def _authenticate_internal(secret: str) -> Generator[list[tuple[str | int, ...]], list[Any]]:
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
    if error.code == "NOAUTH":
        return AuthenticationError(
            "NOAUTH the server requires a password: pass `password`, or put it in the URL"
        )
    if isinstance(error, (AuthenticationError, LoadingError)):
        return error
    if error.code == "DENIED":
        return AuthenticationError(error.message)
    hint = _DATABASE_HINT if error.message.endswith("DB index is out of range") else ""
    return ConnectionFailedError(address, f"refused: {error.message}{hint}")

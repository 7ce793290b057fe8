"""Sans-I/O exchanges with a node, and the blocking and trio drivers that run them.

An exchange raises `OSError` for any transport failure, including a reply that is too long or not RESP.
"""

import socket
from collections.abc import Callable, Generator, Mapping, Sequence

import attrs
import hiredis
lazy import trio

from pycluster.runtime.member_login import WRONG_SECRET_MESSAGE, Args, new_login
from pycluster.runtime.parsing.info import PARSE_ERRORS

type Exchange[T] = Generator[bytes, bytes, T]
"""A generator that yields bytes to send (possibly none), is sent the next received bytes, and returns `T`."""
type Command = tuple[str, ...]
type Replies = Mapping[Command, object]
"""The reply to each command of a query, with error replies as values."""

RECEIVE_BYTES = 64 * 1024
REPLIES_BYTES_MAX = 16 * 1024 * 1024
"""Larger than any statistics or CLUSTER NODES reply, even with a thousand nodes and fragmented slots."""
LOGIN_REPLY_BYTES_MAX = 4_096


class ProbeError(Exception):
    """The node is unreachable or sent an invalid reply."""


@attrs.frozen
class Query[T]:
    """A pipeline of commands, and the parser for its replies, which may raise `ProbeError`.

    `text_errors` is the error handler for invalid UTF-8, as in `codecs.decode`.
    """

    commands: Sequence[Command] = attrs.field(repr=False)
    parse: Callable[[Replies], T]
    text_errors: str = "replace"

    def exchange(self, *, is_plain: bool) -> Exchange[T]:
        """Send the commands and parse the replies. A node behind a plain port gets no cluster commands."""
        commands = [each for each in self.commands if not (is_plain and each[0] == "CLUSTER")]
        request = b"".join(map(pack_command, commands))
        replies = yield from request_replies(request, len(commands), text_errors=self.text_errors)
        try:
            return self.parse(dict(zip(commands, replies, strict=True)))
        except PARSE_ERRORS as exc:
            raise ProbeError(f"malformed reply: {exc!r:.200}") from exc


def pack_command(args: Command) -> bytes:
    """Encode a command in RESP."""
    # The hiredis type stub declares a one-element tuple.
    packed: bytes = hiredis.pack_command(args)  # type: ignore[arg-type]
    return packed


def request_replies(
    request: bytes, count: int, *, bytes_max: int = REPLIES_BYTES_MAX, text_errors: str = "replace"
) -> Exchange[list[object]]:
    """Send pipelined commands and return their `count` replies, with error replies as values."""
    reader = hiredis.Reader(encoding="utf-8", errors=text_errors)
    replies: list[object] = []
    received_bytes = 0
    while len(replies) < count:
        data = yield request
        request = b""
        if not data:
            # A server that rejects a connection sends the reason first.
            is_rejected = bool(replies) and isinstance(replies[-1], hiredis.ReplyError)
            raise ConnectionError(str(replies[-1]) if is_rejected else "the node closed the connection")
        received_bytes += len(data)
        if received_bytes > bytes_max:
            raise ConnectionError("the reply is too long")
        reader.feed(data)
        try:
            while len(replies) < count and (reply := reader.gets()) is not False:
                replies.append(reply)
        except hiredis.ProtocolError as exc:
            raise ConnectionError(f"the server's reply is not valid RESP: {exc}") from exc
    return replies


def log_in(secret: str) -> Exchange[None]:
    """Authenticate mutually with the cluster secret, unless it is empty. Raises `OSError` on failure.

    The login is independent of the node's ACL users.
    """
    if not secret:
        return
    login = new_login(secret)
    reply: object = None
    args: Args | None = login.challenge_command
    while args is not None:
        [reply] = yield from request_replies(pack_command(args), 1, bytes_max=LOGIN_REPLY_BYTES_MAX)
        args = login.feed(reply if isinstance(reply, str) else "")
    if not login.is_authenticated:
        # A node with a different secret replies WRONGPASS. Other errors, such as too many clients, are passed
        # on.
        is_busy = isinstance(reply, hiredis.ReplyError) and not str(reply).startswith("WRONGPASS")
        raise PermissionError(str(reply) if is_busy else WRONG_SECRET_MESSAGE)


def log_in_blocking(connection: socket.socket, secret: str) -> None:
    """Run `log_in` on a blocking socket."""
    run_exchange_blocking(connection, log_in(secret))


async def run_exchange[T](stream: trio.abc.Stream, exchange: Exchange[T]) -> T:
    """Run an exchange on a trio stream and return its result. Raises `OSError`."""
    try:
        to_send = next(exchange)
        while True:
            if to_send:
                await stream.send_all(to_send)
            to_send = exchange.send(bytes(await stream.receive_some(RECEIVE_BYTES)))
    except trio.BrokenResourceError as exc:
        raise ConnectionError(str(exc) or "the connection was lost") from exc
    except StopIteration as stop:
        result: T = stop.value
        return result


def run_exchange_blocking[T](connection: socket.socket, exchange: Exchange[T]) -> T:
    """Blocking version of `run_exchange`."""
    try:
        to_send = next(exchange)
        while True:
            if to_send:
                connection.sendall(to_send)
            to_send = exchange.send(connection.recv(RECEIVE_BYTES))
    except StopIteration as stop:
        result: T = stop.value
        return result

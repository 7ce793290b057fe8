"""Sans-I/O exchanges with a node, and the blocking and trio drivers that run them.

An exchange raises `OSError` for every failure, including a reply that is too long or not valid RESP.
"""

import socket
from collections.abc import Generator
from typing import TYPE_CHECKING, TypeAlias, TypeVar

import hiredis

if TYPE_CHECKING:
    import trio

T = TypeVar("T")

Exchange: TypeAlias = Generator[bytes, bytes, T]
"""A generator that yields bytes to send (possibly none), is sent the next received bytes, and returns `T`."""

RECEIVE_BYTES = 64 * 1024
REPLIES_BYTES_MAX = 16 * 1024 * 1024
"""Larger than any statistics or CLUSTER NODES reply, even with a thousand nodes and fragmented slots."""


def request_replies(
    request: bytes, count: int, *, bytes_max: int = REPLIES_BYTES_MAX, text_errors: str = "replace"
) -> Exchange[list[object]]:
    """Send pipelined commands and return their `count` replies, with error replies as values.

    `text_errors` is the error handler for invalid UTF-8, as in `codecs.decode`.
    """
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


async def run_exchange(stream: "trio.abc.Stream", exchange: Exchange[T]) -> T:
    """Run an exchange on a trio stream and return its result. Raises `OSError`."""
    import trio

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


def run_exchange_blocking(connection: socket.socket, exchange: Exchange[T]) -> T:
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

"""The part of a connection that does not wait: a socket, a parser and a buffer."""

from __future__ import annotations

import contextlib
import select
import socket
from collections import deque
from collections.abc import Sequence
from itertools import islice
from typing import Any, Final

import hiredis

from pycluster.client.address import Address
from pycluster.client.connections.green import system_select
from pycluster.client.errors import ConnectionFailedError, ConnectionLostError, ProtocolError, ResponseError
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.resp import INCOMPLETE, ReplyParser

RECEIVE_BYTES: Final = 65_536
"""How much is received at a time."""

KEEPALIVE_IDLE_S: Final = 60
"""How often an idle connection is probed: firewalls forget silent ones, some after four minutes."""
KEEPALIVE_INTERVAL_S: Final = 15
KEEPALIVE_PROBES: Final = 3
"""After this many unanswered probes, one for each interval, the connection is broken."""

PUSHES_MAX: Final = 100_000
"""How many push messages are kept for a caller who does not take them; after that the connection ends."""

LATE_RECEIVES_MAX: Final = 32
"""How often a reader receives after its deadline. That takes replies that arrived in time from the socket's
buffer, but does not follow a peer that never stops sending."""

_PARSER_ERRORS: Final = (hiredis.ProtocolError, MemoryError)
_PUSH: Final = hiredis.PushNotification


class Channel:
    """A connected socket, and the replies that come from it. No method waits, unless ``receive`` is told to.

    Attributes:
        address: The node.
        protocol: The version of RESP, 2 or 3; set after the handshake.
        used_at_ms: When it was last taken from its pool.
    """

    __slots__ = ("_parser", "_pushes", "_socket", "address", "protocol", "used_at_ms")

    def __init__(self, sock: socket.socket, address: Address, options: ClientOptions) -> None:
        self.address = address
        self.protocol = 2
        self.used_at_ms = 0
        self._socket = sock
        self._pushes: deque[list[Any]] | None = None
        self._parser = ReplyParser(decode=options.decode_responses)
        if sock.family != socket.AF_UNIX:
            _set_tcp_options(sock)

    def send_some(self, payload: bytes | memoryview) -> int:
        """Send as much as the socket accepts now; returns the number of bytes. Raises
        ConnectionFailedError."""
        try:
            return self._socket.send(payload, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return 0
        except OSError as exc:
            raise ConnectionFailedError(self.address, exc.strerror or str(exc)) from exc

    def receive(self, flags: int = socket.MSG_DONTWAIT) -> None:
        """Receive what has come, which may be nothing; :meth:`next_reply` then reads it.

        Args:
            flags: 0: wait for data, as long as the socket's own timeout allows.

        Raises:
            ConnectionLostError: the connection broke, or the server closed it.
            ProtocolError: a reply exceeds a limit.
        """
        try:
            # A buffer of its own would cost every connection more memory than all the rest of it.
            data = self._socket.recv(RECEIVE_BYTES, flags)
        except BlockingIOError:
            return
        except OSError as exc:
            raise ConnectionLostError(self.address, exc.strerror or str(exc)) from exc
        if not data:
            raise ConnectionLostError(self.address, "closed by the server")
        try:
            self._parser.feed(data)
        except _PARSER_ERRORS as exc:
            raise self._protocol_error(exc) from exc

    def next_reply(self, binary: bool) -> Any:
        """The next reply among the received data, or ``resp.INCOMPLETE``; push messages are dropped or kept.

        Raises:
            ProtocolError: the data is not RESP.
            ConnectionLostError: too many push messages are kept.
        """
        try:
            reply = self._parser.next_reply(binary)
            while type(reply) is _PUSH:
                if self._pushes is not None:
                    self._keep(self._pushes, reply)
                reply = self._parser.next_reply(binary)
        except _PARSER_ERRORS as exc:
            raise self._protocol_error(exc) from exc
        return reply

    def _protocol_error(self, cause: Exception) -> ProtocolError:
        """Shut the connection down, because the stream cannot be resynchronized, and return the error."""
        self.hang_up()
        reason = "a reply does not fit into memory" if isinstance(cause, MemoryError) else str(cause)
        return ProtocolError(self.address, reason)

    def next_replies(self, binary: Sequence[bool], replies: list[Any]) -> bool:
        """Append received replies, until there is one for each of ``binary``.

        Args:
            binary: As for :meth:`next_reply`, for each reply.
            replies: The list to append to; it may have the first ones already.

        Returns:
            Whether all are there. Raises as :meth:`next_reply`; earlier replies stay in the list.
        """
        if any(binary):
            for position in range(len(replies), len(binary)):
                if (reply := self.next_reply(binary[position])) is INCOMPLETE:
                    return False
                replies.append(reply)
            return True
        # Thousands may come at once, and only a push message needs more than the parser's call.
        whole = self._parser.whole_replies()
        while missing := len(binary) - len(replies):
            received: list[Any] = []
            try:
                received.extend(islice(whole, missing))
            except _PARSER_ERRORS as exc:
                raise self._protocol_error(exc) from exc
            finally:
                self._sort_out(received, replies)
            if len(received) < missing:
                return False
        return True

    def _sort_out(self, received: list[Any], replies: list[Any]) -> None:
        """Append the replies among what was received; push messages are dropped or kept."""
        if _PUSH not in set(map(type, received)):
            replies += received
            return
        for reply in received:
            if type(reply) is not _PUSH:
                replies.append(reply)
            elif self._pushes is not None:
                self._keep(self._pushes, reply)

    def keep_pushes(self) -> None:
        """Keep push messages for :meth:`next_push` from now on."""
        self._pushes = deque()

    def _keep(self, pushes: deque[list[Any]], message: list[Any]) -> None:
        if len(pushes) >= PUSHES_MAX:
            self.close()
            raise ConnectionLostError(self.address, f"{PUSHES_MAX} push messages were not taken")
        pushes.append(message)

    def next_push(self) -> list[Any] | None:
        """The next push message among the received data. In RESP2, where messages look like replies, any
        reply counts as one, so call it only while no command is under way. Raises ResponseError if a
        subscription is refused."""
        while not self._pushes and (reply := self.next_reply(False)) is not INCOMPLETE:
            if isinstance(reply, ResponseError):
                raise reply
            if isinstance(reply, list):
                return reply
        return self._pushes.popleft() if self._pushes else None

    def has_data(self) -> bool:
        """Whether something has been received that :meth:`next_reply` has not returned yet."""
        return self._parser.has_data()

    def is_usable(self) -> bool:
        """Whether an idle connection is still intact: nothing has come on it, not even its end."""
        poller = system_select("poll")()
        poller.register(self._socket, select.POLLIN)
        return not self._parser.has_data() and not poller.poll(0)

    def fileno(self) -> int:
        """The socket's descriptor."""
        return self._socket.fileno()

    def hang_up(self) -> None:
        """Shut the connection down, so that a waiting thread or task notices it."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the socket."""
        with contextlib.suppress(OSError):
            self._socket.close()


def _set_tcp_options(sock: socket.socket) -> None:
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_IDLE_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, KEEPALIVE_PROBES)

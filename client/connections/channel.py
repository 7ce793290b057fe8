"""The non-blocking core of a connection: the socket, the reply parser and its buffer."""

import contextlib
import socket
from collections import deque
from typing import Any, Final

import hiredis

from pycluster.client.address import Address
from pycluster.client.connections import tcp
from pycluster.client.connections.readiness import READABLE, wait_ready
from pycluster.client.connections.tcp import DONT_WAIT
from pycluster.client.errors import (
    UNREACHABLE,
    ConnectionFailedError,
    ConnectionLostError,
    ProtocolError,
    ResponseError,
)
from pycluster.client.forks import IS_CURRENT, check_fork, track_forks
from pycluster.client.options import ClientOptions
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.accelerator.pure.sockets import RECEIVE_BYTES, BlockingRecv
from pycluster.client.protocol.resp import INCOMPLETE, ReplyParser

BUFFERED_PUSHES_MAX: Final = 100_000
"""Maximum number of buffered, unread push messages. Exceeding it closes the connection."""

RECEIVES_PAST_DEADLINE_MAX: Final = 32
"""Maximum number of `recv` calls after the deadline.

This drains replies that reached the socket buffer in time, without waiting on a peer that never stops
sending.
"""

_INHERITED: Final = "the connection belongs to the parent process; open a new one after a fork"
_PARSER_ERRORS: Final = (hiredis.ProtocolError, MemoryError)
_PUSH_TYPE: Final = hiredis.PushNotification


class Channel:
    """A connected socket with its reply parser. Only ``receive`` with a ``blocking_recv`` blocks.

    Attributes:
        address: The node's address.
        raw_socket: The socket to wait on, below any TLS layer.
        protocol: The RESP version, 2 or 3. Set after the handshake.
        used_at_ms: When the connection was last checked out of its pool.
        has_data: Returns whether the parser holds data that :meth:`next_reply` has not returned yet.
    """

    __slots__ = (
        "__weakref__",
        "_blackout_s",
        "_is_aborted",
        "_is_inherited",
        "_is_probing",
        "_parser",
        "_pushes",
        "_socket",
        "_timeout_ms",
        "address",
        "has_data",
        "protocol",
        "raw_socket",
        "used_at_ms",
    )

    def __init__(self, sock: socket.socket, address: Address, options: ClientOptions) -> None:
        self.address = address
        self.protocol = 2
        self.used_at_ms = 0
        self.raw_socket: socket.socket = getattr(sock, "raw_socket", sock)
        self._socket, self._timeout_ms = sock, options.timeout_ms
        self._blackout_s = min(options.connect_timeout_s, tcp.BLACKOUT_S_MAX)
        self._is_aborted = self._is_inherited = self._is_probing = False
        self._pushes: deque[list[Any]] | None = None
        self._parser = ReplyParser(decode=options.decode_responses)
        self.has_data = self._parser.has_data
        if tcp.is_tcp(sock):
            tcp.set_options(sock)
        track_forks(self)

    def reset_after_fork(self) -> None:
        """Close the child's descriptor. This sends nothing, so the parent's connection is unaffected."""
        self._is_aborted = self._is_inherited = True
        self.close()

    def _check_not_inherited(self) -> None:
        check_fork()
        if self._is_inherited:
            raise ConnectionLostError(self.address, _INHERITED)

    def send_some(self, payload: bytes | memoryview) -> int:
        """Send without blocking and return the number of bytes sent. Raises ConnectionFailedError."""
        if not IS_CURRENT[0]:
            check_fork()
        try:
            return self._socket.send(payload, DONT_WAIT)
        except BlockingIOError:
            return 0
        except OSError as exc:
            reason = _INHERITED if self._is_inherited else exc.strerror or str(exc)
            raise ConnectionFailedError(self.address, reason) from exc

    def receive(self, blocking_recv: BlockingRecv | None = None) -> bool:
        """Feed any available data to the parser for :meth:`next_reply`. Return whether there was any.

        Args:
            blocking_recv: Blocks until data or a signal arrives, or the socket's receive timeout expires.

        Raises:
            ConnectionLostError: the connection failed or the server closed it.
            ProtocolError: a reply exceeds a limit.
        """
        if not IS_CURRENT[0]:
            check_fork()
        if self._is_aborted:
            self._check_not_inherited()
            raise ConnectionLostError(self.address, "closed after an earlier failure")
        try:
            # No per-connection receive buffer: it would use more memory than the rest of the connection.
            sock = self._socket
            data = sock.recv(RECEIVE_BYTES, DONT_WAIT) if blocking_recv is None else blocking_recv(sock)
            self._parser.feed(data)
        except BlockingIOError:
            return False
        except _PARSER_ERRORS as exc:
            raise self._protocol_error(exc) from exc
        except OSError as exc:
            self.abort()
            reason = UNREACHABLE if exc.errno in tcp.UNREACHABLE_ERRORS else exc.strerror or str(exc)
            raise ConnectionLostError(self.address, reason) from exc
        except BaseException:  # a signal handler has raised, so a chunk may be lost
            self.abort()
            raise
        if not data:
            raise ConnectionLostError(self.address, "closed by the server")
        return True

    def next_reply(self, binary: bool) -> Any:
        """Return the next buffered reply, or ``resp.INCOMPLETE``. Push messages are queued if enabled, else
        dropped.

        Raises:
            ProtocolError: the data is not valid RESP.
            ConnectionLostError: the push message queue is full.
        """
        parser = self._parser
        try:
            reply = parser.gets(parser.decodes and not binary)
            while type(reply) is _PUSH_TYPE:
                if self._pushes is not None:
                    self._queue_push(self._pushes, reply)
                reply = parser.next_reply(binary)
        except _PARSER_ERRORS as exc:
            raise self._protocol_error(exc) from exc
        return reply

    def _protocol_error(self, cause: Exception) -> ProtocolError:
        """Abort the connection, because the stream cannot be resynchronized, and return the error."""
        self.abort()
        reason = "a reply does not fit into memory" if isinstance(cause, MemoryError) else str(cause)
        return ProtocolError(self.address, reason)

    def next_replies(self, binary: bytes, replies: list[Any]) -> bool:
        """Append buffered replies to ``replies`` until that list has one reply per byte of ``binary``.

        Args:
            binary: The ``binary`` flag of :meth:`next_reply` for each reply, as 0 or 1.
            replies: The output list, which may already contain the first replies.

        Returns:
            True once all replies have been read. Raises the same errors as :meth:`next_reply`, leaving
            earlier replies in the list.
        """
        if self._parser.decodes and 1 in binary:
            for position in range(len(replies), len(binary)):
                if (reply := self.next_reply(bool(binary[position]))) is INCOMPLETE:
                    return False
                replies.append(reply)
            return True
        # Fast path: thousands of replies may arrive at once, and only push messages need extra handling.
        parser = self._parser
        while True:
            try:
                stop = accelerator.read_replies(parser.gets, parser.decodes, replies, len(binary), _PUSH_TYPE)
            except _PARSER_ERRORS as exc:
                raise self._protocol_error(exc) from exc
            if type(stop) is not _PUSH_TYPE:
                return stop is None
            if self._pushes is not None:
                self._queue_push(self._pushes, stop)

    def enable_push_queue(self) -> None:
        """Start queueing push messages for :meth:`next_push` instead of dropping them."""
        self._pushes = deque()

    def _queue_push(self, pushes: deque[list[Any]], message: list[Any]) -> None:
        if len(pushes) >= BUFFERED_PUSHES_MAX:
            self.close()
            raise ConnectionLostError(
                self.address, f"too many unread push messages (the limit is {BUFFERED_PUSHES_MAX})"
            )
        pushes.append(message)

    def next_push(self) -> list[Any] | None:
        """Return the next buffered push message, or None.

        In RESP2, push messages are indistinguishable from replies, so call this only when no command is in
        flight. Raises ResponseError if the server rejects a subscription.
        """
        self._check_not_inherited()
        while not self._pushes and (reply := self.next_reply(False)) is not INCOMPLETE:
            if isinstance(reply, ResponseError):
                raise reply
            if isinstance(reply, list):
                return reply
        return self._pushes.popleft() if self._pushes else None

    def is_usable(self) -> bool:
        """Return whether an idle connection is still healthy: it has received neither data nor EOF."""
        return not self.has_data() and not self.is_readable()

    def is_readable(self) -> bool:
        """Return whether the socket has unread data or EOF."""
        return bool(wait_ready({self._socket.fileno(): READABLE}, 0))

    def check_reachable(self) -> None:
        """Check that the peer still acknowledges packets, and probe it until :meth:`stop_probing`.

        Call this every ``tcp.REACHABILITY_CHECK_MS`` while waiting.
        Unanswered probes make :meth:`receive` fail.

        Raises:
            ConnectionLostError: the peer is unreachable.
        """
        self._check_not_inherited()
        if not tcp.is_tcp(self.raw_socket) or self.fileno() < 0:
            return
        if not self._is_probing:
            self._is_probing = True
            tcp.start_probing(self.raw_socket, self._blackout_s)
        if tcp.has_stopped_acknowledging(self.raw_socket, self._blackout_s):
            self.abort()
            raise ConnectionLostError(self.address, UNREACHABLE)

    def stop_probing(self) -> None:
        """Return to the infrequent keepalive probes of an idle connection."""
        if self._is_probing:
            self._is_probing = False
            tcp.set_keepalive(self.raw_socket, tcp.IDLE_KEEPALIVE)

    def fileno(self) -> int:
        """Return the socket's file descriptor."""
        return self._socket.fileno()

    def abort(self) -> None:
        """Make all further I/O fail, because replies can no longer be matched to their commands."""
        self._is_aborted = True
        self.shutdown()

    def shutdown(self) -> None:
        """Shut down the socket, which wakes any thread or task waiting on it."""
        check_fork()
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        if IS_CURRENT[0] and not self._is_inherited:  # a socket's options are shared with the parent
            tcp.discard_undelivered_at_close(self.raw_socket)
        with contextlib.suppress(OSError):
            self._socket.close()

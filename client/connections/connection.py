"""A blocking connection to a single node."""

from __future__ import annotations

import socket
import struct
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast

from pycluster.client.address import Address
from pycluster.client.connect_timing import ConnectTimer
from pycluster.client.connections.channel import RECEIVES_PAST_DEADLINE_MAX, Channel
from pycluster.client.connections.dialing import TIMED_OUT, Dialer, resolve, resolve_numeric
from pycluster.client.connections.gevent_support import is_gevent_patched
from pycluster.client.connections.handshake import check_admitted, handshake_steps
from pycluster.client.connections.readiness import READABLE, WRITABLE, wait_ready
from pycluster.client.connections.tcp import CAN_MIX_BLOCKING_CALLS, REACHABILITY_CHECK_MS, extend_deadline
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    TlsError,
)
from pycluster.client.forks import defer_forks
from pycluster.client.options import ClientOptions
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.accelerator.pure.sockets import BlockingRecv
from pycluster.client.protocol.blocking_commands import FOREVER_MS
from pycluster.client.protocol.resp import INCOMPLETE, Argument, pack
from pycluster.client.unix_sockets import own_address
from pycluster.runtime import clock

if TYPE_CHECKING:
    import ssl

    from pycluster.client.connections.tls import TlsSocket

RECV_TIMEOUT_MS: Final = 2
"""The value of ``SO_RCVTIMEO``. Longer waits continue with `poll`, whose overhead is negligible by then."""


class Connection(Channel):
    """An established connection, used by one thread at a time.

    On Linux, the socket is in blocking mode, and the kernel enforces the receive timeout (``SO_RCVTIMEO``).
    Python's socket timeouts would add a `poll` before every send and receive, which costs a fifth of a
    command's latency.

    Attributes:
        raw_io: What the accelerator needs to send and receive: the descriptor, the parser's ``has_data`` and
            the TLS socket, if any. None unless the socket is open and in blocking mode.
    """

    __slots__ = ("_blocking_recv", "_recv_timeout_ms", "raw_io")

    def __init__(self, sock: socket.socket, address: Address, options: ClientOptions) -> None:
        super().__init__(sock, address, options)
        # gevent sockets ignore SO_RCVTIMEO and would block forever.
        recv = (
            accelerator.load_blocking_recv() if CAN_MIX_BLOCKING_CALLS and not is_gevent_patched() else None
        )
        self._blocking_recv = recv if recv is None or sock is self.raw_socket else partial(_recv_tls, recv)
        tls = None if sock is self.raw_socket else sock
        self.raw_io = None if recv is None else (sock.fileno(), self._parser.has_data, tls)
        if recv is None:
            self._recv_timeout_ms = FOREVER_MS
            sock.settimeout(0.0)
            return
        self._recv_timeout_ms = RECV_TIMEOUT_MS
        sock.settimeout(None)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 0, RECV_TIMEOUT_MS * 1_000))

    @classmethod
    def open(cls, address: Address, options: ClientOptions, *, deadline_ms: int) -> Connection:
        """Connect and perform the handshake.

        :class:`~pycluster.client.connect_timing.ConnectTimer` limits the attempt.

        Raises:
            ConnectionFailedError: the node is not listening, timed out, or refused the connection.
                AuthenticationError, LoadingError: see
                :func:`~pycluster.client.connections.handshake.handshake_steps`.
        """
        dialed = options.dial_address(address)
        timer = ConnectTimer(options.latency, options.connect_timeout_ms, deadline_ms - clock.monotonic_ms())
        if unix_connection := cls._open_unix(address, options, timer):
            return unix_connection
        if timer.remaining_ms() <= 0:
            raise ConnectionFailedError(address, TIMED_OUT)
        connection = cls._from_socket(_connect(dialed, timer), address, options, timer)
        # The handshake may have just revealed the node's Unix socket.
        if unix_connection := cls._open_unix(address, options, timer):
            connection.close()
            return unix_connection
        return connection

    @classmethod
    def _open_unix(cls, address: Address, options: ClientOptions, timer: ConnectTimer) -> Connection | None:
        """Connect over the node's Unix socket. Return None if no working Unix socket is known."""
        sock = options.known_sockets.connect(address)
        if sock is None:
            return None
        try:
            return cls._from_socket(sock, address, options, timer)
        except ClusterError:
            options.known_sockets.forget(address)
            return None

    @classmethod
    def _from_socket(
        cls, sock: socket.socket, address: Address, options: ClientOptions, timer: ConnectTimer
    ) -> Connection:
        """Perform the handshake on a connected socket. Close the socket on failure."""
        try:
            if options.ssl_context is not None:
                sock = _start_tls(sock, address, options.ssl_context, timer)
            connection = cls(sock, address, options)
            connection._handshake(options, timer)
        except (ConnectionLostError, DeadlineExceededError) as exc:
            sock.close()
            raise ConnectionFailedError(address, f"handshake failed: {exc}") from exc
        except BaseException:
            sock.close()
            raise
        return connection

    def close(self) -> None:
        self.raw_io = None  # another file may get the same descriptor
        super().close()

    def _handshake(self, options: ClientOptions, timer: ConnectTimer) -> None:
        steps = handshake_steps(options, self.address, own_address(self._socket))
        commands = next(steps)
        while True:
            self.write(b"".join(map(pack, commands)), deadline_ms=timer.deadline_ms)
            replies = [
                check_admitted(self.read(binary=False, deadline_ms=timer.deadline_ms), self.address)
                for _ in commands
            ]
            timer.record_response(is_last=True)
            try:
                commands = steps.send(replies)
            except StopIteration as stop:
                self.protocol = stop.value
                return

    def call(self, payload: bytes, *, binary: bool, now_ms: int, deadline_ms: int) -> Any:
        """Send one encoded command and wait for its reply. An error reply is returned, not raised.

        Raises:
            ConnectionFailedError: the connection failed before the command was fully sent.
            ConnectionLostError: the connection failed after the command was sent.
            DeadlineExceededError: the reply did not arrive in time.
            ProtocolError: the server sent an invalid reply.
        """
        sent = self.send_some(payload)
        if sent != len(payload):
            deadline_ms = self._write_remaining(payload, sent, deadline_ms, now_ms + self._timeout_ms)
        if deadline_ms - now_ms >= self._recv_timeout_ms:
            self.receive(self._blocking_recv)  # SO_RCVTIMEO expires no later than the deadline
        if (reply := self.next_reply(binary)) is not INCOMPLETE:
            return reply
        return self.read(binary=binary, deadline_ms=deadline_ms, latest_ms=now_ms + self._timeout_ms)

    def write(self, payload: bytes, *, deadline_ms: int) -> None:
        """Send all of ``payload``. Raises ConnectionFailedError or DeadlineExceededError."""
        self._write_remaining(payload, self.send_some(payload), deadline_ms, deadline_ms)

    def _write_remaining(self, payload: bytes, sent: int, deadline_ms: int, latest_ms: int) -> int:
        view = memoryview(payload)
        try:
            while sent < len(view):
                if not self._wait(WRITABLE, deadline_ms):
                    raise DeadlineExceededError("the command to be sent", self.address, maybe_executed=False)
                sent += self.send_some(view[sent:])
                deadline_ms = extend_deadline(deadline_ms, clock.monotonic_ms(), latest_ms)
            return deadline_ms
        except BaseException:
            self.abort()  # the server would read the next command as part of this one
            raise

    def read(self, *, binary: bool, deadline_ms: int, latest_ms: int = 0) -> Any:
        """Read the next reply. Raises the same errors as :meth:`call`."""
        late_count = 0
        while (reply := self.next_reply(binary)) is INCOMPLETE:
            deadline_ms, late_count = self._receive_until(deadline_ms, latest_ms, late_count)
        return reply

    def write_with_timeout(self, payload: bytes, timeout_ms: int) -> None:
        """Send all of ``payload`` within the timeout. Raises ConnectionFailedError or
        DeadlineExceededError.
        """
        self.write(payload, deadline_ms=clock.monotonic_ms() + timeout_ms)

    def call_many(self, commands: Sequence[Sequence[Argument]], timeout_ms: int) -> list[Any]:
        """Pipeline ``commands`` and return their replies in order, including error replies.

        Raises the same errors as :meth:`call`. Any exception aborts the connection.
        """
        deadline_ms = clock.monotonic_ms() + timeout_ms
        payload = b"".join(map(pack, commands))
        try:
            self.write(payload, deadline_ms=deadline_ms)
            return [self.read(binary=False, deadline_ms=deadline_ms) for _ in commands]
        except BaseException:
            self.abort()  # the next command would receive an outstanding reply
            raise

    def read_push(self, timeout_s: float) -> list[Any] | None:
        """Return the next push message, or None on timeout. Raises ConnectionLostError or ProtocolError."""
        deadline_ms = clock.monotonic_ms() + round(timeout_s * 1_000)
        late_count = 0
        while (message := self.next_push()) is None:
            if late_count >= RECEIVES_PAST_DEADLINE_MAX or not self._wait(READABLE, deadline_ms):
                return None
            self.receive()
            late_count += clock.monotonic_ms() >= deadline_ms
        return message

    def read_replies(
        self, binary: bytes, replies: list[Any], *, deadline_ms: int, latest_ms: int = 0
    ) -> None:
        """Append one reply per byte of ``binary`` to ``replies``.

        Raises the same errors as :meth:`call`, leaving earlier replies in the list.
        """
        if (replies or self._parser.has_data()) and self.next_replies(binary, replies):
            return
        if deadline_ms - clock.monotonic_ms() >= self._recv_timeout_ms:
            self.receive(self._blocking_recv)  # polling first would double the cost of waiting
        late_count = 0
        while not self.next_replies(binary, replies):
            deadline_ms, late_count = self._receive_until(deadline_ms, latest_ms, late_count)

    def _receive_until(self, deadline_ms: int, latest_ms: int, late_count: int) -> tuple[int, int]:
        """Wait for data and receive it. Raises the same errors as :meth:`call`.

        `late_count` counts the receives after the deadline. Returns the extended deadline and the new count.
        """
        if late_count >= RECEIVES_PAST_DEADLINE_MAX or not self._wait(READABLE, deadline_ms):
            raise DeadlineExceededError("the reply", self.address, maybe_executed=True)
        self.receive()
        deadline_ms = extend_deadline(deadline_ms, now_ms := clock.monotonic_ms(), latest_ms)
        return deadline_ms, late_count + (now_ms >= deadline_ms)

    def _wait(self, events: int, deadline_ms: int) -> bool:
        """Wait for ``events`` on the socket. Return whether it became ready before the deadline.

        Raises ConnectionLostError if the peer is unreachable.
        """
        interests = {self.fileno(): events}
        while True:
            remaining_ms = deadline_ms - clock.monotonic_ms()
            if wait_ready(interests, min(remaining_ms, REACHABILITY_CHECK_MS)):
                self.stop_probing()
                return True
            if remaining_ms <= REACHABILITY_CHECK_MS:
                return False
            self.check_reachable()


def _recv_tls(recv: BlockingRecv, sock: socket.socket) -> bytes:
    tls = cast("TlsSocket", sock)
    return tls.decrypt(recv(tls.raw_socket))


def _start_tls(
    sock: socket.socket, address: Address, context: ssl.SSLContext, timer: ConnectTimer
) -> socket.socket:
    """Perform the TLS handshake on the socket. Raises TlsError or ConnectionFailedError."""
    with defer_forks():  # lazy: OpenSSL is slow to load
        from pycluster.client.connections.tls import SSLError, TlsSocket

    tls = TlsSocket(sock, context, address.host)
    try:
        while not tls.do_handshake():
            if not wait_ready({sock.fileno(): READABLE}, timer.remaining_ms()):
                raise ConnectionFailedError(address, TIMED_OUT)
            timer.record_response()
    except SSLError as exc:
        raise TlsError(address, str(exc)) from exc
    except OSError as exc:
        raise ConnectionFailedError(address, exc.strerror or str(exc)) from exc
    return cast(socket.socket, tls)


def _connect(address: Address, timer: ConnectTimer) -> socket.socket:
    """Return a connected socket. Raises ConnectionFailedError."""
    address_infos = resolve_numeric(address) or resolve(address, timer.latency)
    timer.start()
    with Dialer(address, address_infos) as dialer:
        while (sock := dialer.advance(now_ms := clock.monotonic_ms())) is None:
            if now_ms >= timer.deadline_ms:
                raise ConnectionFailedError(address, TIMED_OUT)
            until_next_ms = dialer.next_attempt_delay_ms(now_ms)
            remaining_ms = timer.deadline_ms - now_ms
            wait_ms = remaining_ms if until_next_ms is None else min(remaining_ms, until_next_ms)
            wait_ready(dict.fromkeys(dialer.attempts, WRITABLE), wait_ms)
        timer.record_response()
        return sock

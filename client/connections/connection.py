"""A blocking connection to a single node."""

import socket
import struct
from collections.abc import Sequence
from functools import partial
from typing import Any, Final, cast
lazy import ssl

from pycluster.client.address import Address
from pycluster.client.connections.channel import RECEIVES_PAST_DEADLINE_MAX, Channel
from pycluster.client.connections.dialing import TIMED_OUT, AddressInfo, Dialer, resolve, resolve_numeric
from pycluster.client.connections.gevent_support import is_gevent_patched
from pycluster.client.connections.handshake import check_admitted, handshake_steps
from pycluster.client.connections.readiness import READABLE, WRITABLE
from pycluster.client.connections.silence import PoolSilence
from pycluster.client.connections.tcp import CAN_MIX_BLOCKING_CALLS, REACHABILITY_CHECK_MS
from pycluster.client.connections.waiting import NodeWait, wait_briefly
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    TlsError,
    is_local_timeout,
)
from pycluster.client.forks import defer_forks
from pycluster.client.options import ClientOptions
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.accelerator.pure.sockets import BlockingRecv
from pycluster.client.protocol.resp import INCOMPLETE, Argument, pack
from pycluster.client.silence import SHORT_WAIT_MS
from pycluster.client.time_limit import TimeLimit
from pycluster.client.unix_sockets import own_address
from pycluster.runtime import clock
lazy from pycluster.client.connections.tls import TlsSocket

RECV_TIMEOUT_MS: Final = 2
"""The value of ``SO_RCVTIMEO``. Longer waits continue with `poll`, whose overhead is negligible by then."""
FAST_SETUP_MS: Final = 100
"""The longest setup that is recorded if the node answered the handshake promptly. It widens no limit."""
SETUP_PER_SILENCE: Final = 6
"""A setup has about three round trips, and the handshake measures at least half of one as silence."""


class Connection(Channel):
    """An established connection, used by one thread at a time.

    On Linux, the socket is in blocking mode, and the kernel enforces the receive timeout (``SO_RCVTIMEO``).
    Python's socket timeouts would add a `poll` before every send and receive, which costs a fifth of a
    command's latency.

    Attributes:
        raw_io: What the accelerator needs to send and receive: the descriptor, the parser's ``has_data`` and
            the TLS socket, if any. None unless the socket is open and in blocking mode.
        silent_ms: The total silence that has preceded the node's data.
        pool_silence: Reports the silence to the callers that are queued for the connection's pool.
    """

    __slots__ = ("_blocking_recv", "pool_silence", "raw_io", "silent_ms")

    def __init__(
        self, sock: socket.socket, address: Address, options: ClientOptions, silence: PoolSilence
    ) -> None:
        super().__init__(sock, address, options)
        self.silent_ms, self.pool_silence = 0, silence
        # gevent sockets ignore SO_RCVTIMEO and would block forever.
        recv = (
            accelerator.load_blocking_recv() if CAN_MIX_BLOCKING_CALLS and not is_gevent_patched() else None
        )
        self._blocking_recv = recv if recv is None or sock is self.raw_socket else partial(_recv_tls, recv)
        tls = None if sock is self.raw_socket else sock
        self.raw_io = None if recv is None else (sock.fileno(), self.has_data, tls)
        if recv is None:
            sock.settimeout(0.0)
            return
        sock.settimeout(None)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 0, RECV_TIMEOUT_MS * 1_000))

    @classmethod
    def open(cls, address: Address, options: ClientOptions, *, deadline_ms: int) -> Connection:
        """Like :meth:`open_within`, with a deadline."""
        return cls.open_within(address, options, TimeLimit.until(deadline_ms), PoolSilence())

    @classmethod
    def open_within(
        cls, address: Address, options: ClientOptions, limit: TimeLimit, silence: PoolSilence
    ) -> Connection:
        """Connect and perform the handshake.

        Each round trip may take the connect timeout, but at most half of the limit, so that a silent host
        leaves time to try another node.

        Raises:
            ConnectionFailedError: the node is not listening, was silent, or refused the connection.
            DeadlineExceededError: the call has ended for a local reason.
            AuthenticationError, LoadingError: see
                :func:`~pycluster.client.connections.handshake.handshake_steps`.
        """
        limit = limit.for_step(min(options.connect_timeout_ms, limit.silence_ms // 2))
        try:
            if unix_connection := cls._open_unix(address, options, limit, silence):
                return unix_connection
            dialed = options.dial_address(address)
            address_infos = resolve_numeric(dialed) or resolve(dialed, options.latency)
            start_ms = clock.monotonic_ms()
            sock = _connect(dialed, address_infos, limit, silence)
            connection = cls._from_socket(sock, address, options, limit, silence)
            connection._record_setup(options, start_ms)
        except DeadlineExceededError as exc:
            exc.maybe_executed = False
            if exc.is_local:
                raise
            error = ConnectionFailedError(exc.address or address, TIMED_OUT)
            error._silent_ms = exc._silent_ms
            raise error from exc
        # The handshake may have just revealed the node's Unix socket.
        try:
            unix_connection = cls._open_unix(address, options, limit, silence)
        except DeadlineExceededError:
            return connection
        if unix_connection is not None:
            connection.close()
        return unix_connection or connection

    @classmethod
    def _open_unix(
        cls, address: Address, options: ClientOptions, limit: TimeLimit, silence: PoolSilence
    ) -> Connection | None:
        """Connect over the node's Unix socket. Return None if no working Unix socket is known.

        Raises DeadlineExceededError.
        """
        start_ms = clock.monotonic_ms()
        sock = options.known_sockets.connect(address)
        if sock is None:
            return None
        try:
            connection = cls._from_socket(sock, address, options, limit, silence)
        except ClusterError as exc:
            if not is_local_timeout(exc):
                options.known_sockets.forget(address)
            if isinstance(exc, DeadlineExceededError):
                raise
            return None
        connection._record_setup(options, start_ms)
        return connection

    @classmethod
    def _from_socket(
        cls,
        sock: socket.socket,
        address: Address,
        options: ClientOptions,
        limit: TimeLimit,
        silence: PoolSilence,
    ) -> Connection:
        """Perform the handshake on a connected socket. Close the socket on failure."""
        try:
            if options.ssl_context is not None:
                sock = _start_tls(sock, address, options.ssl_context, limit, silence)
            connection = cls(sock, address, options, silence)
            connection._handshake(options, limit)
        except ConnectionLostError as exc:
            sock.close()
            raise ConnectionFailedError(address, f"handshake failed: {exc}") from exc
        except BaseException:
            sock.close()
            raise
        return connection

    def _record_setup(self, options: ClientOptions, start_ms: int) -> None:
        """Measure the setup, which widens fail-fast limits. Local delays must not, so silence caps it."""
        longest_ms = FAST_SETUP_MS + SETUP_PER_SILENCE * self.silent_ms
        options.latency.setup_ms = min(clock.monotonic_ms() - start_ms, longest_ms)

    def close(self) -> None:
        self.raw_io = None  # another file may get the same descriptor
        super().close()

    def _handshake(self, options: ClientOptions, limit: TimeLimit) -> None:
        steps = handshake_steps(options, self.address, own_address(self._socket))
        commands = next(steps)
        while True:
            self._write(b"".join(map(pack, commands)), 0, limit)
            replies = [check_admitted(self._read(False, limit), self.address) for _ in commands]
            try:
                commands = steps.send(replies)
            except StopIteration as stop:
                self.protocol = stop.value
                return

    def call(self, payload: bytes, binary: bool, limit: TimeLimit) -> Any:
        """Send one encoded command and wait for its reply. An error reply is returned, not raised.

        Raises:
            ConnectionFailedError: the connection failed before the command was fully sent.
            ConnectionLostError: the connection failed after the command was sent.
            DeadlineExceededError: the reply did not arrive in time.
            ProtocolError: the server sent an invalid reply.
        """
        sent = self.send_some(payload)
        if sent != len(payload):
            self._write(payload, sent, limit)
        if self._blocking_recv is not None:
            self.receive(self._blocking_recv)
            if (reply := self.next_reply(binary)) is not INCOMPLETE:
                return reply
        return self._read(binary, limit)

    def write_with_timeout(self, payload: bytes, timeout_ms: int) -> None:
        """Send all of ``payload``. Raises ConnectionFailedError or DeadlineExceededError."""
        self._write(payload, 0, TimeLimit.within(timeout_ms))

    def _write(self, payload: bytes, sent: int, limit: TimeLimit) -> None:
        view = memoryview(payload)
        try:
            while (sent := sent + self.send_some(view[sent:])) < len(view):
                self._wait(WRITABLE, limit)
                self.pool_silence.record_progress(clock.monotonic_ms())
        except BaseException:
            self.abort()  # the server would read the next command as part of this one
            raise

    def _read(self, binary: bool, limit: TimeLimit) -> Any:
        late_count = 0
        while (reply := self.next_reply(binary)) is INCOMPLETE:
            late_count = self._receive_more(limit, late_count)
        return reply

    def call_many(self, commands: Sequence[Sequence[Argument]], timeout_ms: int) -> list[Any]:
        """Like :meth:`call_many_within`, with a timeout."""
        return self.call_many_within(commands, TimeLimit.within(timeout_ms))

    def call_many_within(self, commands: Sequence[Sequence[Argument]], limit: TimeLimit) -> list[Any]:
        """Pipeline ``commands`` and return their replies in order, including error replies.

        Raises the same errors as :meth:`call`. Any exception aborts the connection.
        """
        payload = b"".join(map(pack, commands))
        try:
            self._write(payload, 0, limit)
            return [self._read(False, limit) for _ in commands]
        except BaseException:
            self.abort()  # the next command would receive an outstanding reply
            raise

    def read_push(self, timeout_s: float) -> list[Any] | None:
        """Return the next push message, or None on timeout. Raises ConnectionLostError or ProtocolError."""
        timeout_ms = round(timeout_s * 1_000)
        limit, late_count = TimeLimit.within(timeout_ms, block_ms=timeout_ms), 0
        try:
            while (message := self.next_push()) is None:
                late_count = self._receive_more(limit, late_count)
        except DeadlineExceededError:
            return None
        return message

    def receive_promptly(self) -> None:
        """Receive what arrives within ``RECV_TIMEOUT_MS``, if that is possible without polling first.

        Raises the same errors as :meth:`receive`.
        """
        if self._blocking_recv is not None:
            self.receive(self._blocking_recv)

    def _receive_more(self, limit: TimeLimit, late_count: int) -> int:
        """Wait for data and receive it. Raises the same errors as :meth:`call`.

        `late_count` counts the receives after the end of the call. Returns the new count.
        """
        if late_count >= RECEIVES_PAST_DEADLINE_MAX:
            raise limit.timeout_error("the reply", self.address, 0, maybe_executed=True)
        self._wait(READABLE, limit)
        self.receive()
        self.pool_silence.record_progress(now_ms := clock.monotonic_ms())
        return late_count + (now_ms >= limit.end_ms)

    def _wait(self, events: int, limit: TimeLimit) -> None:
        """Wait for ``events`` on the socket.

        Raises:
            DeadlineExceededError: the limit has expired.
            ConnectionLostError: the peer is unreachable.
        """
        wait = self.start_wait(events)
        while not wait.events:
            wait_briefly([wait], limit)
            self.check_wait(wait, limit, maybe_executed=events == READABLE)

    def start_wait(self, events: int) -> NodeWait:
        """Return a wait for ``events``. Pass it to :meth:`check_wait` after each ``wait_briefly``."""
        return NodeWait({self.fileno(): events}, self.pool_silence, self.raw_socket)

    def check_wait(self, wait: NodeWait, limit: TimeLimit, *, maybe_executed: bool) -> None:
        """Handle the outcome of a short wait. Raises the same errors as :meth:`_wait`."""
        if wait.events:
            self.silent_ms += wait.silent_ms
            self.stop_probing()
        elif wait.is_expired:
            waited_for = "the reply" if READABLE in wait.interests.values() else "the command to be sent"
            raise limit.timeout_error(waited_for, self.address, wait.silent_ms, maybe_executed=maybe_executed)
        elif REACHABILITY_CHECK_MS <= wait.silent_ms < limit.silence_ms:
            self.check_reachable()


def _recv_tls(recv: BlockingRecv, sock: socket.socket) -> bytes:
    tls = cast("TlsSocket", sock)
    return tls.decrypt(recv(tls.raw_socket))


def _start_tls(
    sock: socket.socket, address: Address, context: ssl.SSLContext, limit: TimeLimit, silence: PoolSilence
) -> socket.socket:
    """Perform the TLS handshake. Raises TlsError, ConnectionFailedError or DeadlineExceededError."""
    with defer_forks():  # lazy: OpenSSL is slow to load
        from pycluster.client.connections.tls import SSLError, TlsSocket

    tls = TlsSocket(sock, context, address.host)
    try:
        while not tls.do_handshake():
            wait = NodeWait({sock.fileno(): READABLE}, silence)
            while not wait.events:
                wait_briefly([wait], limit)
                if wait.is_expired:
                    raise limit.timeout_error(
                        "the TLS handshake", address, wait.silent_ms, maybe_executed=False
                    )
    except DeadlineExceededError:  # it is also an OSError
        raise
    except SSLError as exc:
        raise TlsError(address, str(exc)) from exc
    except OSError as exc:
        raise ConnectionFailedError(address, exc.strerror or str(exc)) from exc
    return cast(socket.socket, tls)


def _connect(
    address: Address, address_infos: Sequence[AddressInfo], limit: TimeLimit, silence: PoolSilence
) -> socket.socket:
    """Return a connected socket. Raises ConnectionFailedError or DeadlineExceededError."""
    wait = NodeWait({}, silence)
    with Dialer(address, address_infos) as dialer:
        while (sock := dialer.advance(now_ms := clock.monotonic_ms())) is None:
            if wait.is_expired:
                raise limit.timeout_error("a new connection", address, wait.silent_ms, maybe_executed=False)
            wait.interests = dict.fromkeys(dialer.attempts, WRITABLE)
            until_next_ms = dialer.next_attempt_delay_ms(now_ms)
            wait_briefly([wait], limit, SHORT_WAIT_MS if until_next_ms is None else until_next_ms)
        return sock

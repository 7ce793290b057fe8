"""An async connection to a single node, built on anyio (trio and asyncio)."""

from __future__ import annotations

import math
import socket
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, cast

import anyio
import anyio.to_thread

from pycluster.client.address import Address
from pycluster.client.connect_timing import ConnectTimer
from pycluster.client.connections import event_loop
from pycluster.client.connections.async_readiness import (
    unwrap_exception_group,
    wait_any,
    wait_readable,
    wait_writable,
)
from pycluster.client.connections.channel import Channel
from pycluster.client.connections.dialing import TIMED_OUT, Dialer, resolve, resolve_numeric
from pycluster.client.connections.handshake import check_admitted, handshake_steps
from pycluster.client.connections.tcp import REACHABILITY_CHECK_MS, extend_deadline
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    TlsError,
)
from pycluster.client.forks import defer_forks
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.resp import INCOMPLETE, Argument, pack
from pycluster.client.unix_sockets import own_address
from pycluster.runtime.clock import monotonic_ms

if TYPE_CHECKING:
    import ssl


class AsyncConnection(Channel):
    """An established connection, used by one task at a time. Deadlines are enforced with cancel scopes.

    The connection waits on the raw socket instead of using anyio's streams, which halves the overhead per
    command.
    """

    fail_fast_scope: anyio.CancelScope | None = None
    """The scope of a fail-fast borrower. Progress extends its deadline, up to the client's timeout."""

    @classmethod
    async def open(cls, address: Address, options: ClientOptions) -> AsyncConnection:
        """Connect and perform the handshake.

        :class:`~pycluster.client.connect_timing.ConnectTimer` limits the attempt.

        Raises:
            ConnectionFailedError: the node is not listening, timed out, or refused the connection.
                AuthenticationError, LoadingError: see
                :func:`~pycluster.client.connections.handshake.handshake_steps`.
        """
        dialed = options.dial_address(address)
        remaining_s = anyio.current_effective_deadline() - anyio.current_time()
        available_ms = options.open_timeout_ms if math.isinf(remaining_s) else round(remaining_s * 1_000)
        timer = ConnectTimer(options.latency, options.connect_timeout_ms, available_ms)
        if unix_connection := await cls._open_unix(address, options, timer):
            return unix_connection
        if timer.remaining_ms() <= 0:
            raise ConnectionFailedError(address, TIMED_OUT)
        connection = await cls._from_socket(await _connect(dialed, timer), address, options, timer)
        # The handshake may have just revealed the node's Unix socket.
        if unix_connection := await cls._open_unix(address, options, timer):
            connection.close()
            return unix_connection
        return connection

    @classmethod
    async def _open_unix(
        cls, address: Address, options: ClientOptions, timer: ConnectTimer
    ) -> AsyncConnection | None:
        """Connect over the node's Unix socket. Return None if no working Unix socket is known."""
        sock = options.known_sockets.connect(address)
        if sock is None:
            return None
        try:
            return await cls._from_socket(sock, address, options, timer)
        except ClusterError:
            options.known_sockets.forget(address)
            return None

    @classmethod
    async def _from_socket(
        cls, sock: socket.socket, address: Address, options: ClientOptions, timer: ConnectTimer
    ) -> AsyncConnection:
        """Perform the handshake on a connected socket. Close the socket on failure."""
        try:
            if options.ssl_context is not None:
                sock = await _start_tls(sock, address, options.ssl_context, timer)
            connection = cls(sock, address, options)
            await connection._handshake(options, timer)
        except ConnectionLostError as exc:
            sock.close()
            raise ConnectionFailedError(address, f"handshake failed: {exc}") from exc
        except BaseException:
            sock.close()
            raise
        return connection

    async def _handshake(self, options: ClientOptions, timer: ConnectTimer) -> None:
        steps = handshake_steps(options, self.address, own_address(self._socket))
        commands = next(steps)
        while True:
            with _fail_at(timer.deadline_ms, self.address):
                await self.write(b"".join(map(pack, commands)))
                replies = [check_admitted(await self.read(binary=False), self.address) for _ in commands]
            timer.record_response(is_last=True)
            try:
                commands = steps.send(replies)
            except StopIteration as stop:
                self.protocol = stop.value
                return

    async def call(self, payload: bytes, *, binary: bool) -> Any:
        """Send one encoded command and wait for its reply. An error reply is returned, not raised.

        Raises:
            ConnectionFailedError: the connection failed before the command was fully sent.
            ConnectionLostError: the connection failed after the command was sent.
            ProtocolError: the server sent an invalid reply.
        """
        await self.write(payload)
        return await self.read(binary=binary)

    async def exchange(self, payload: bytes, binary: bytes, replies: list[Any]) -> None:
        """Send pipelined commands and append their replies to ``replies``. Raises the same errors as
        :meth:`call`.

        If the payload does not fit in the socket buffer, the rest is sent while replies are read. This avoids
        a deadlock: a server whose replies are not read stops reading commands. Replies received before an
        error remain in the list.
        """
        try:
            sent = self.send_some(payload)
            if sent == len(payload):
                await self._read_replies(binary, replies)
                return
            with unwrap_exception_group():
                async with anyio.create_task_group() as group:
                    errors: list[ClusterError] = []
                    group.start_soon(self._write_remaining, memoryview(payload)[sent:], errors)
                    try:
                        await self._read_replies(binary, replies)
                    except ClusterError as exc:
                        errors.append(exc)
                        group.cancel_scope.cancel()
            if errors:
                raise errors[0]
        except ConnectionFailedError as exc:
            if len(binary) == 1:
                raise
            # In a pipeline, the first commands may already have been sent in full.
            raise ConnectionLostError(exc.address, exc.reason) from exc

    async def _write_remaining(self, payload: memoryview, errors: list[ClusterError]) -> None:
        try:
            await self.write(payload)
        except (ConnectionFailedError, ConnectionLostError) as exc:
            errors.append(exc)  # the reader hits the same error after reading the remaining replies

    async def write(self, payload: bytes | memoryview) -> None:
        """Send all of ``payload``. Raises ConnectionFailedError."""
        sent = self.send_some(payload)
        view = memoryview(payload)
        try:
            while sent < len(view):
                await self._wait(wait_writable)
                sent += self.send_some(view[sent:])
        except BaseException:
            self.abort()  # the server would read the next command as part of this one
            raise

    async def read(self, *, binary: bool) -> Any:
        """Read the next reply. Raises ConnectionLostError or ProtocolError."""
        while (reply := self.next_reply(binary)) is INCOMPLETE:
            await self._wait(wait_readable)
            self.receive()
        return reply

    async def write_with_timeout(self, payload: bytes, timeout_ms: int) -> None:
        """Send all of ``payload`` within the timeout. Raises ConnectionFailedError or
        DeadlineExceededError.
        """
        with anyio.move_on_after(timeout_ms / 1_000):
            return await self.write(payload)
        raise DeadlineExceededError("the command to be sent", self.address, maybe_executed=False)

    async def call_many(self, commands: Sequence[Sequence[Argument]], timeout_ms: int) -> list[Any]:
        """Pipeline ``commands`` and return their replies in order, including error replies.

        Raises DeadlineExceededError and the same errors as :meth:`call`. Any exception, including a
        cancellation, aborts the connection.
        """
        end_s = anyio.current_time() + timeout_ms / 1_000
        payload = b"".join(map(pack, commands))
        try:
            await self.write_with_timeout(payload, timeout_ms)
            with anyio.CancelScope(deadline=end_s):
                return [await self.read(binary=False) for _ in commands]
            raise DeadlineExceededError("the reply", self.address, maybe_executed=True)
        except BaseException:
            self.abort()  # the next command would receive an outstanding reply
            raise

    async def read_push(self, timeout_s: float) -> list[Any] | None:
        """Return the next push message, or None on timeout. Raises ConnectionLostError or ProtocolError."""
        with anyio.move_on_after(timeout_s):
            while (message := self.next_push()) is None:
                await self._wait(wait_readable)
                self.receive()
            return message
        self.receive()  # a timeout of zero cancels the wait even if data has arrived
        return self.next_push()

    async def _wait(self, wait: Callable[[socket.socket], Awaitable[None]]) -> None:
        """Wait until the socket is ready. Raises ConnectionLostError if the peer is unreachable."""
        while True:
            with anyio.move_on_after(REACHABILITY_CHECK_MS / 1_000):
                await wait(self.raw_socket)
                self.stop_probing()
                if (scope := self.fail_fast_scope) is not None:
                    deadline_ms, latest_ms = round(scope.deadline * 1_000), self.used_at_ms + self._timeout_ms
                    scope.deadline = extend_deadline(deadline_ms, event_loop.now_ms(), latest_ms) / 1_000
                return
            self.check_reachable()

    async def _read_replies(self, binary: bytes, replies: list[Any]) -> None:
        while not self.next_replies(binary, replies):
            await self._wait(wait_readable)
            self.receive()


@contextmanager
def _fail_at(deadline_ms: int, address: Address, reason: str = TIMED_OUT) -> Iterator[None]:
    """Cancel the block at the deadline and raise ConnectionFailedError."""
    with anyio.move_on_after((deadline_ms - monotonic_ms()) / 1_000):
        yield
        return
    raise ConnectionFailedError(address, reason)


async def _start_tls(
    sock: socket.socket, address: Address, context: ssl.SSLContext, timer: ConnectTimer
) -> socket.socket:
    """Perform the TLS handshake on the socket. Raises TlsError or ConnectionFailedError."""
    with defer_forks():  # lazy: OpenSSL is slow to load
        from pycluster.client.connections.tls import SSLError, TlsSocket

    tls = TlsSocket(sock, context, address.host)
    try:
        while not tls.do_handshake():
            with _fail_at(timer.deadline_ms, address):
                await wait_readable(sock)
            timer.record_response()
    except SSLError as exc:
        raise TlsError(address, str(exc)) from exc
    except OSError as exc:
        raise ConnectionFailedError(address, exc.strerror or str(exc)) from exc
    return cast(socket.socket, tls)


async def _connect(address: Address, timer: ConnectTimer) -> socket.socket:
    """Return a connected, non-blocking socket. Raises ConnectionFailedError."""
    with _fail_at(timer.end_ms, address, "the DNS lookup timed out"):
        address_infos = resolve_numeric(address) or await anyio.to_thread.run_sync(
            resolve, address, timer.latency, abandon_on_cancel=True, limiter=anyio.CapacityLimiter(1)
        )  # the application may have exhausted the default limiter
    timer.start()
    with _fail_at(timer.deadline_ms, address), Dialer(address, address_infos) as dialer:
        while (sock := dialer.advance(now_ms := monotonic_ms())) is None:
            until_next_ms = dialer.next_attempt_delay_ms(now_ms)
            timeout_s = math.inf if until_next_ms is None else until_next_ms / 1_000
            await wait_any(wait_writable, dialer.attempts.values(), timeout_s)
        timer.record_response()
        return sock

"""An async connection to a single node, built on anyio (trio and asyncio)."""

import socket
from collections.abc import Sequence
from functools import partial
from typing import Any

import anyio

from pycluster.client.address import Address
from pycluster.client.connections.async_calls import Call, PipelinedCall
from pycluster.client.connections.async_dialing import connect_timeout_error, dial, look_up, start_tls
from pycluster.client.connections.async_readiness import unwrap_exception_group, wait_readable, wait_writable
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.channel import Channel
from pycluster.client.connections.dialing import resolve_numeric
from pycluster.client.connections.handshake import check_admitted, handshake_steps
from pycluster.client.connections.readiness import READABLE, WRITABLE, wait_ready
from pycluster.client.connections.tcp import REACHABILITY_CHECK_MS, unacknowledged_bytes
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    is_local_timeout,
)
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.blocking_commands import FOREVER_MS
from pycluster.client.protocol.resp import INCOMPLETE, Argument, pack
from pycluster.client.unix_sockets import own_address
from pycluster.runtime.clock import monotonic_ms


class AsyncConnection(Channel):
    """An established connection, used by one task at a time. It belongs to no particular event loop.

    The connection waits on the raw socket instead of using anyio's streams, which halves the overhead per
    command.
    """

    @classmethod
    async def open(cls, address: Address, options: ClientOptions, timer: CallTimer) -> AsyncConnection:
        """Connect and perform the handshake.

        Each round trip may take the connect timeout, but at most half of the timer's limit, so that a silent
        host leaves time to try another node.

        Raises:
            ConnectionFailedError: the node is not listening, is silent, or refused the connection.
            DeadlineExceededError: the time was spent in this process.
            AuthenticationError, LoadingError: see
                :func:`~pycluster.client.connections.handshake.handshake_steps`.
        """
        limit_ms, latency = timer.limit_ms, options.latency
        round_trip_ms = min(options.connect_timeout_ms, limit_ms // 2 + 1)
        timer.start_attempt(monotonic_ms())
        try:
            timer.limit_ms, timer.waited_ms = round_trip_ms, 0
            connection = await cls._open_unix(address, options, timer)
            if connection is None:
                if timer.is_expired(monotonic_ms()):
                    raise connect_timeout_error(timer, address)
                dialed = options.dial_address(address)
                if not (address_infos := resolve_numeric(dialed)):
                    timer.limit_ms = limit_ms * 9 // 10
                    address_infos = await look_up(dialed, latency, timer)
                    timer.limit_ms, timer.waited_ms = round_trip_ms, 0
                sock = await dial(dialed, address_infos, timer)
                connection = await cls._from_tcp_socket(sock, address, options, timer)
        except ConnectionFailedError:
            # Estimate that the attempt was half done, so that the next one gets enough time.
            latency.setup_ms = max(2 * (timer.waited_ms - timer.silent_ms), latency.setup_ms)
            raise
        finally:
            timer.limit_ms = limit_ms
        latency.setup_ms = timer.waited_ms
        return connection

    @classmethod
    async def _from_tcp_socket(
        cls, sock: socket.socket, address: Address, options: ClientOptions, timer: CallTimer
    ) -> AsyncConnection:
        """Perform the handshake, and switch to the node's Unix socket if the handshake reveals one."""
        connection = await cls._from_socket(sock, address, options, timer)
        if unix_connection := await cls._open_unix(address, options, timer):
            connection.close()
            return unix_connection
        return connection

    @classmethod
    async def _open_unix(
        cls, address: Address, options: ClientOptions, timer: CallTimer
    ) -> AsyncConnection | None:
        """Connect over the node's Unix socket. Return None if no working Unix socket is known."""
        sock = options.known_sockets.connect(address)
        if sock is None:
            return None
        try:
            return await cls._from_socket(sock, address, options, timer)
        except ClusterError as exc:
            if not is_local_timeout(exc):
                options.known_sockets.forget(address)
            return None

    @classmethod
    async def _from_socket(
        cls, sock: socket.socket, address: Address, options: ClientOptions, timer: CallTimer
    ) -> AsyncConnection:
        """Perform the handshake on a connected socket. Close the socket on failure."""
        try:
            if options.ssl_context is not None:
                sock = await start_tls(sock, address, options.ssl_context, timer)
            connection = cls(sock, address, options)
            await connection._handshake(options, timer)
        except ConnectionLostError as exc:
            sock.close()
            raise ConnectionFailedError(address, f"handshake failed: {exc}") from exc
        except DeadlineExceededError as exc:
            sock.close()
            raise connect_timeout_error(timer, address) from exc
        except BaseException:
            sock.close()
            raise
        return connection

    async def _handshake(self, options: ClientOptions, timer: CallTimer) -> None:
        steps = handshake_steps(options, self.address, own_address(self._socket))
        commands = next(steps)
        while True:
            await self.write(b"".join(map(pack, commands)), timer)
            replies: list[Any] = []
            while len(replies) < len(commands):
                if (reply := self.next_reply(False)) is INCOMPLETE:
                    await self._receive(timer)
                else:
                    replies.append(check_admitted(reply, self.address))
            try:
                commands = steps.send(replies)
            except StopIteration as stop:
                self.protocol = stop.value
                return

    async def request(self, call: Call) -> Any:
        """Send a call and return its reply. An error reply is returned, not raised.

        Raises:
            ConnectionFailedError: the connection failed before any command was fully sent.
            ConnectionLostError: the connection failed later.
            DeadlineExceededError: the call's timer expired.
            ProtocolError: the server sent an invalid reply.
        """
        call.start_attempt(now_ms := monotonic_ms())
        if call.is_expired(now_ms):
            raise call.timeout_error("the command to be sent", self.address)
        try:
            sent = self.send_some(call.payload)
            if sent < len(call.payload):
                if call.is_batch:
                    return await self._write_while_reading(call, sent)
                await self._write_remaining(call.payload, sent, call)
            return await self._read(call)
        except ConnectionFailedError as exc:
            if not call.is_batch:
                raise
            # In a pipeline, the first commands may already have been sent in full.
            raise ConnectionLostError(exc.address, exc.reason) from exc

    async def _write_while_reading(self, call: Call, sent: int) -> Any:
        """Avoid a deadlock: a server whose replies are not read stops reading commands."""
        errors: list[ClusterError] = []

        async def write() -> None:
            view = memoryview(call.payload)[sent:]
            try:
                while view:
                    await wait_writable(self.raw_socket)  # the reader enforces the time limits
                    call.record_progress(monotonic_ms())
                    view = view[self.send_some(view) :]
            except ConnectionFailedError as exc:
                errors.append(exc)  # the reader hits the same error after reading the remaining replies

        with unwrap_exception_group():
            async with anyio.create_task_group() as group:
                group.start_soon(write)
                try:
                    reply = await self._read(call)
                except ClusterError as exc:
                    errors.append(exc)
                    group.cancel_scope.cancel()
        if errors:
            raise errors[0]
        return reply

    async def write(self, payload: bytes, timer: CallTimer) -> None:
        """Send all of ``payload``. Raises ConnectionFailedError or DeadlineExceededError."""
        await self._write_remaining(payload, self.send_some(payload), timer)

    async def write_with_timeout(self, payload: bytes, timeout_ms: int) -> None:
        """Like :meth:`write`, with a timeout instead of a timer."""
        await self.write(payload, CallTimer.after(timeout_ms))

    async def _write_remaining(self, payload: bytes, sent: int, timer: CallTimer) -> None:
        view = memoryview(payload)
        try:
            while sent < len(view):
                if not await self._wait(WRITABLE, timer):
                    raise timer.timeout_error("the command to be sent", self.address)
                sent += self.send_some(view[sent:])
        except BaseException:
            self.abort()  # the server would read the next command as part of this one
            raise

    async def call_many(self, commands: Sequence[Sequence[Argument]], timeout_ms: int) -> list[Any]:
        """Like :meth:`call_many_within`, with a timeout."""
        return await self.call_many_within(commands, CallTimer.after(timeout_ms))

    async def call_many_within(self, commands: Sequence[Sequence[Argument]], timer: CallTimer) -> list[Any]:
        """Pipeline ``commands`` and return their replies in order, including error replies.

        Raises the same errors as :meth:`request`. Any exception, including a cancellation, aborts the
        connection.
        """
        payload = b"".join(map(pack, commands))
        call = PipelinedCall(self.address, payload, bytes(len(commands)), timer)
        call.pool_silence, call.block_ms = timer.pool_silence, timer.block_ms
        try:
            await self.request(call)
        except BaseException:
            self.abort()  # the next command would receive an outstanding reply
            raise
        return call.replies

    async def read_push(self, timeout_s: float) -> list[Any] | None:
        """Return the next push message, or None on timeout. Raises ConnectionLostError or ProtocolError."""
        with anyio.move_on_after(timeout_s):
            while (message := self.next_push()) is None:
                await self._wait(READABLE, CallTimer.after(FOREVER_MS, block_ms=FOREVER_MS))
                self.receive()
            return message
        self.receive()  # a timeout of zero cancels the wait even if data has arrived
        return self.next_push()

    async def _read(self, call: Call) -> Any:
        while (reply := call.read(self)) is INCOMPLETE:
            await self._receive(call)
        return reply

    async def _receive(self, timer: CallTimer) -> None:
        if not await self._wait(READABLE, timer):
            raise timer.timeout_error("the reply", self.address, maybe_executed=True)
        self.receive()

    async def _wait(self, event: int, timer: CallTimer) -> bool:
        """Wait until the socket is ready or an upload progresses. Return False if the timer expires first.

        Raises ConnectionLostError if the peer is unreachable.
        """
        queued_bytes = unacknowledged_bytes(self.raw_socket)

        def is_ready() -> bool:
            nonlocal queued_bytes
            # An upload continues from the kernel's buffer. A hung node's kernel accepts a small one, too.
            previous_bytes, queued_bytes = queued_bytes, unacknowledged_bytes(self.raw_socket)
            if 0 < queued_bytes < previous_bytes or wait_ready({self.fileno(): event}, 0):
                return True
            if monotonic_ms() - timer.progress_ms >= REACHABILITY_CHECK_MS:
                self.check_reachable()
            return False

        wait = wait_readable if event == READABLE else wait_writable
        has_progressed = await timer.wait(partial(wait, self.raw_socket), is_ready)
        self.stop_probing()
        return has_progressed

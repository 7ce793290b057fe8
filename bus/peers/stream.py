"""A trio connection between two hosts: the handshake, then authenticated frames in both directions."""

import errno
import os
import socket
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import trio

from pycluster.bus.peers.handshake import (
    NONCE_BYTES,
    ClientHandshake,
    Exchange,
    InterruptedHandshakeError,
    PeerError,
    PeerIdentity,
    PlaintextError,
    PlaintextProbeError,
    ServerHandshake,
    WrongSecretError,
)
from pycluster.bus.peers.liveness import RELAXED_PROBE_IDLE_S, StallDetector
from pycluster.bus.peers.password_exchange import PasswordExchange
from pycluster.bus.peers.tls import HostTls, TlsStream
from pycluster.runtime.frames import RECEIVE_BYTES, FrameError, encode_frame
from pycluster.runtime.member_login import secrets_of
from pycluster.runtime.sockets.tcp_links import (
    PROBE_INTERVAL_S,
    LinkTimeout,
    configure_link,
    open_tcp_link,
    root_cause,
)

HANDSHAKE_TIMEOUT_S = 3.0
"""Timeout for the entire handshake, even if bytes keep trickling in."""
PASSWORD_EXCHANGE_TIMEOUT_S = 5.0
"""Extra handshake time for password authentication: both sides must import and run SPAKE2."""
CONNECT_TIMEOUT_S = 1.0


Connection = trio.SocketStream | TlsStream


class PeerStream:
    """A frame stream to an authenticated peer. One task may send while another receives."""

    def __init__(
        self, stream: Connection, handshake: ClientHandshake | ServerHandshake, peer: PeerIdentity
    ) -> None:
        self._stream = stream
        self._handshake = handshake
        self.encrypt, self.decrypt = handshake.encrypt, handshake.decrypt
        self.uses_password = isinstance(handshake, ServerHandshake) and handshake.uses_password
        """Whether the peer authenticated with the password rather than the cluster secret."""
        self._send_lock = trio.Lock()
        self._unsent = b""
        """The signed bytes that :meth:`send_nowait` could not write. They precede every later frame."""
        self._stalls = StallDetector(stream.socket)
        self.peer = peer
        self.local_host = str(stream.socket.getsockname()[0])
        """The local IP address of the connection."""

    def set_probes(self, *, is_relaxed: bool) -> None:
        """Send keepalive probes rarely, or every second as on a new connection. A send detects a dead
        connection either way.
        """
        idle_s = RELAXED_PROBE_IDLE_S if is_relaxed else PROBE_INTERVAL_S
        self._stream.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle_s)

    async def send(self, message: Mapping[str, Any]) -> None:
        """Send one frame.

        Raises:
            FrameError: the message is too large.
            trio.BrokenResourceError: the connection is lost.
        """
        await self.send_encoded(encode_frame(message))

    async def send_encoded(self, data: bytes) -> None:
        """Send one frame produced by :func:`encode_frame`."""
        # A pass through the event loop costs more than a small frame, so take a free lock without one.
        if self._send_lock.locked():
            await self._send_lock.acquire()
        else:
            self._send_lock.acquire_nowait()
        try:
            # A send that is cancelled after signing would leave a gap in the sequence numbers.
            await trio.lowlevel.checkpoint_if_cancelled()
            self._stalls.record_send()
            # Sign under the lock, because MACs include a sequence number that must match the send order.
            signed, self._unsent = self._unsent + (self._handshake.sign(data) if data else b""), b""
            await self._stream.send_all(signed)
            self._stalls.record_send()
        finally:
            self._send_lock.release()

    def send_nowait(self, data: bytes) -> bool:
        """Start to send one encoded frame, without a pass through the event loop. No other send may be in
        progress. If the result is False, the next send or :meth:`flush` sends the rest or raises the error.
        """
        assert not self._send_lock.locked(), "another send is in progress"
        self._unsent += self._handshake.sign(data)
        if isinstance(self._stream, trio.SocketStream):
            self._stalls.record_send()
            with suppress(OSError):
                self._unsent = self._unsent[os.write(self._stream.socket.fileno(), self._unsent) :]
        return not self._unsent

    async def flush(self) -> None:
        """Finish a frame that :meth:`send_nowait` has started."""
        if self._unsent:
            await self.send_encoded(b"")

    async def receive(self) -> dict[str, Any] | None:
        """Return the next frame, or None if the peer has closed the connection.

        Raises:
            PeerError: a frame has an invalid MAC or timed out.
            FrameError: a frame is malformed.
            trio.BrokenResourceError: the connection is lost.
        """
        if self._handshake.buffered_bytes:
            await trio.lowlevel.checkpoint()
        else:
            if not (data := await self._receive_some()):
                return None
            self._handshake.receive(data)
        if (frame := self._handshake.next_frame()) is not None:
            return frame
        with trio.move_on_after(timeout_s := 2 * LinkTimeout.seconds()):
            while (frame := self._handshake.next_frame()) is None:
                if not (data := await self._receive_some()):
                    return None
                self._handshake.receive(data)
            return frame
        raise PeerError(f"a frame was still incomplete after {timeout_s:.0f} s")

    async def receive_batches(self, handle: Callable[[list[dict[str, Any]]], None]) -> None:
        """Pass the frames of each read to `handle`, until the peer closes the connection. Nothing may be sent
        meanwhile. Raises the errors of :meth:`receive`.
        """
        while True:
            if isinstance(self._stream, trio.SocketStream) and not self._handshake.buffered_bytes:
                # No send or partial frame is pending, so skip the timeout. Setting it up costs as much as
                # handling a small frame.
                if not (data := await _receive_when_readable(self._stream.socket)):
                    return
                self._handshake.receive(data)
                handle(self._take_buffered())
            elif (frame := await self.receive()) is not None:
                handle([frame, *self._take_buffered()])
            else:
                return

    def _take_buffered(self) -> list[dict[str, Any]]:
        return list(iter(self._handshake.next_frame, None)) if self._handshake.buffered_bytes else []

    async def _receive_some(self) -> bytes:
        if isinstance(self._stream, trio.SocketStream):
            return await self._stalls.receive(partial(_receive_when_readable, self._stream.socket))
        receive = partial(self._stream.receive_some, RECEIVE_BYTES)
        return bytes(await self._stalls.receive(receive))

    async def wait_closed(self) -> None:
        """Discard incoming frames until the connection is closed or lost."""
        with suppress(PeerError, FrameError, trio.BrokenResourceError):
            while await self.receive() is not None:
                pass

    async def aclose(self) -> None:
        """Close the connection. Idempotent."""
        await self._stream.aclose()

    async def __aenter__(self) -> PeerStream:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.aclose()


async def call(host: str, port: int, me: PeerIdentity, secret: str, tls: HostTls) -> PeerStream:
    """Connect to another host's bus, using TLS if ``calls`` is set in `tls`.

    Raises:
        PeerError: the peer does not belong to the cluster, or rejects this host.
        OSError: the address is unreachable.
    """
    *newer, oldest = secrets_of(secret)
    for each in newer:
        with suppress(WrongSecretError):
            return await _connect(host, port, me, each, tls)
    return await _connect(host, port, me, oldest, tls)


async def call_as_guest(host: str, port: int, me: PeerIdentity, password: str, tls: HostTls) -> PeerStream:
    """Connect to another host's bus, authenticating with the nodes' password instead of the cluster
    secret.
    """
    try:
        return await _connect(host, port, me, "", tls, PasswordExchange(password))
    except WrongSecretError as exc:
        raise PeerError("the remote nodes use a different password") from exc


async def _connect(
    host: str, port: int, identity: PeerIdentity, secret: str, tls: HostTls, exchange: Exchange | None = None
) -> PeerStream:
    with trio.move_on_after(CONNECT_TIMEOUT_S) as connecting:
        connected = await open_tcp_link(host, port)
    if connecting.cancelled_caught:
        raise TimeoutError(errno.ETIMEDOUT, f"connection timed out after {CONNECT_TIMEOUT_S:.0f} s")
    try:
        handshake = ClientHandshake(identity, secret, os.urandom(NONCE_BYTES), exchange)
        with trio.move_on_after(
            HANDSHAKE_TIMEOUT_S + (0 if exchange is None else PASSWORD_EXCHANGE_TIMEOUT_S)
        ):
            stream = await tls.secure_call(connected) if tls.calls else connected
            await stream.send_all(handshake.begin())
            while handshake.peer is None:
                if reply := handshake.feed(await _receive_some(stream)):
                    await stream.send_all(reply)
            return PeerStream(stream, handshake, handshake.peer)
        raise InterruptedHandshakeError("the bus handshake timed out: check that this is the host's bus port")
    except trio.BrokenResourceError as exc:
        await trio.aclose_forcefully(connected)
        raise InterruptedHandshakeError("the connection was lost") from exc
    except BaseException:
        await trio.aclose_forcefully(connected)
        raise


def reason_of(error: BaseException) -> str:
    """Return a short description of a connection error."""
    error = root_cause(error)
    if isinstance(error, OSError) and error.errno is not None and error.errno > 0:
        return os.strerror(error.errno)
    return str(error) or "the connection was lost"


async def _reject_password_auth(_address: str) -> Exchange:
    raise PeerError("password authentication is not enabled")


async def accept_peer(
    connected: trio.SocketStream,
    identity: PeerIdentity,
    secret: str,
    tls: HostTls,
    rejection_reason: Callable[[PeerIdentity], str],
    exchange: Callable[[str], Awaitable[Exchange]] = _reject_password_auth,
) -> PeerStream:
    """Run the server side of the handshake. The calling code is responsible for closing `connected`.

    ``rejection_reason`` returns the reason to reject an authenticated peer, or an empty string to accept it.
    ``exchange`` creates the local side of a password exchange for a peer address, and raises `PeerError` if
    password authentication is not allowed.

    Raises:
        PeerError: the peer is rejected.
    """
    configure_link(connected.socket)
    handshake = ServerHandshake(identity, secret, os.urandom(NONCE_BYTES))
    stream: Connection = connected
    with trio.move_on_after(HANDSHAKE_TIMEOUT_S) as timeout_scope:
        try:
            stream = await tls.secure_answer(connected)
            while handshake.client is None:
                reply = handshake.feed(await _receive_some(stream))
                if handshake.has_received_hello and tls.is_required and stream is connected:
                    raise PlaintextProbeError if handshake.is_first_contact else PlaintextError
                if handshake.password_share is not None and not handshake.uses_password:
                    timeout_scope.deadline += PASSWORD_EXCHANGE_TIMEOUT_S
                    local_exchange = await exchange(str(stream.socket.getpeername()[0]))
                    secret = await trio.to_thread.run_sync(
                        local_exchange.derive_secret, handshake.password_share
                    )
                    reply = handshake.finish_password_exchange(local_exchange.share, secret)
                if reply:
                    await stream.send_all(reply)
            if reason := rejection_reason(handshake.client):
                raise PeerError(reason)
            await stream.send_all(handshake.welcome())
        except PeerError as exc:
            if handshake.has_received_hello:
                with suppress(trio.BrokenResourceError):
                    await stream.send_all(handshake.refuse(exc.wire_reason or str(exc)))
            raise
        except trio.BrokenResourceError as exc:
            raise PeerError("the peer disconnected before authenticating") from exc
        return PeerStream(stream, handshake, handshake.client)
    raise PeerError(f"the peer did not authenticate within {HANDSHAKE_TIMEOUT_S:.0f} s")


async def _receive_when_readable(connection: trio.socket.SocketType) -> bytes:
    """Like `SocketStream.receive_some`, which on a mostly idle connection costs a failed system call and an
    additional pass through the event loop.
    """
    while connection.fileno() >= 0:
        await trio.lowlevel.wait_readable(connection)
        try:
            if connection.fileno() >= 0:
                return os.read(connection.fileno(), RECEIVE_BYTES)
        except BlockingIOError:
            continue
        except OSError as exc:
            raise trio.BrokenResourceError(f"socket connection broken: {exc}") from exc
    raise trio.ClosedResourceError


async def _receive_some(stream: Connection) -> bytes:
    try:
        data = bytes(await stream.receive_some(RECEIVE_BYTES))
    except trio.BrokenResourceError as exc:
        raise InterruptedHandshakeError("the connection was lost") from exc
    if not data:
        raise InterruptedHandshakeError("the peer closed the connection")
    return data

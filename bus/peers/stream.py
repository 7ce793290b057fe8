"""A trio connection between two hosts: the handshake, then authenticated frames in both directions."""

import errno
import os
import socket
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any

import trio

from pycluster.bus.peers.handshake import (
    NONCE_BYTES,
    WRONG_SECRET,
    Callee,
    Caller,
    Exchange,
    PeerError,
    PeerIdentity,
)
from pycluster.bus.peers.password_exchange import PasswordExchange
from pycluster.bus.peers.tls import ONLY_TLS, HostTls, TlsStream
from pycluster.runtime.frames import RECEIVE_BYTES, FrameError, encode_frame
from pycluster.runtime.member_login import secrets_of

HANDSHAKE_S = 3.0
"""Timeout for the entire handshake, even if bytes keep trickling in."""
GUEST_S = 5.0
"""Extra handshake time for password authentication: both sides must import and run SPAKE2."""
CONNECT_S = 1.0
FRAME_S = 10.0
"""Timeout for receiving the rest of a partially received frame."""
UNHEARD_MS = 2_000
"""`TCP_USER_TIMEOUT`: drop the connection if sent data stays unacknowledged for this long."""
SILENT_S = 30
"""`TCP_KEEPIDLE`: idle time after which the kernel sends keepalive probes."""

Connection = trio.SocketStream | TlsStream


class PeerStream:
    """A frame stream to an authenticated peer. One task may send while another receives."""

    def __init__(self, stream: Connection, side: Caller | Callee, peer: PeerIdentity) -> None:
        self._stream = stream
        self._side = side
        self.hide, self.reveal = side.hide, side.reveal
        self.is_guest = isinstance(side, Callee) and side.is_guest
        """Whether the peer authenticated with the password rather than the cluster secret."""
        self._sending = trio.Lock()
        self.peer = peer
        self.local_host = str(stream.socket.getsockname()[0])
        """The local IP address of the connection."""

    async def send(self, message: Mapping[str, Any]) -> None:
        """Send one frame.

        Raises:
            FrameError: the message is too large.
            trio.BrokenResourceError: the connection is lost.
        """
        await self.send_encoded(encode_frame(message))

    async def send_encoded(self, data: bytes) -> None:
        """Send one frame produced by :func:`encode_frame`."""
        async with self._sending:
            # Sign under the lock, because MACs include a sequence number that must match the send order.
            await self._stream.send_all(self._side.seal(data))

    async def receive(self) -> dict[str, Any] | None:
        """Return the next frame, or None if the peer has closed the connection.

        Raises:
            PeerError: a frame has an invalid MAC or timed out.
            FrameError: a frame is malformed.
            trio.BrokenResourceError: the connection is lost.
        """
        await trio.lowlevel.checkpoint()
        if (frame := self._side.next_frame()) is not None:
            return frame
        data = b""
        if not self._side.buffered_bytes:
            if not (data := await self._stream.receive_some(RECEIVE_BYTES)):
                return None
            self._side.receive(data)
        with trio.move_on_after(FRAME_S):
            while (frame := self._side.next_frame()) is None:
                if not (data := await self._stream.receive_some(RECEIVE_BYTES)):
                    return None
                self._side.receive(data)
            return frame
        raise PeerError(f"a frame was still incomplete after {FRAME_S:.0f} s")

    async def wait_closed(self) -> None:
        """Discard incoming frames until the connection is closed or lost."""
        with suppress(PeerError, FrameError, trio.BrokenResourceError):
            while await self.receive() is not None:
                pass

    async def aclose(self) -> None:
        """Close the connection. Idempotent."""
        await self._stream.aclose()

    async def __aenter__(self) -> "PeerStream":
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
        try:
            return await _call(host, port, me, each, tls)
        except PeerError as exc:
            if str(exc) != WRONG_SECRET:
                raise
    return await _call(host, port, me, oldest, tls)


async def call_as_guest(host: str, port: int, me: PeerIdentity, password: str, tls: HostTls) -> PeerStream:
    """Connect to another host's bus, authenticating with the nodes' password instead of the cluster
    secret.
    """
    try:
        return await _call(host, port, me, "", tls, PasswordExchange(password))
    except PeerError as exc:
        if str(exc) == WRONG_SECRET:
            raise PeerError("the remote nodes use a different password") from exc
        raise


async def _call(
    host: str, port: int, me: PeerIdentity, secret: str, tls: HostTls, exchange: Exchange | None = None
) -> PeerStream:
    with trio.move_on_after(CONNECT_S) as connecting:
        connected = await trio.open_tcp_stream(host, port)
    if connecting.cancelled_caught:
        raise TimeoutError(errno.ETIMEDOUT, f"connection timed out after {CONNECT_S:.0f} s")
    try:
        _keep_lively(connected)
        side = Caller(me, secret, os.urandom(NONCE_BYTES), exchange)
        with trio.move_on_after(HANDSHAKE_S + (0 if exchange is None else GUEST_S)):
            stream = await tls.secure_call(connected) if tls.calls else connected
            await stream.send_all(side.begin())
            while side.peer is None:
                if reply := side.feed(await _some(stream)):
                    await stream.send_all(reply)
            return PeerStream(stream, side, side.peer)
        raise PeerError("the bus handshake timed out: check that this is the host's bus port")
    except trio.BrokenResourceError as exc:
        await trio.aclose_forcefully(connected)
        raise PeerError("the connection was lost") from exc
    except BaseException:
        await trio.aclose_forcefully(connected)
        raise


def reason_of(error: BaseException) -> str:
    """Return a short description of a connection error."""
    if isinstance(error, OSError) and isinstance(error.__cause__, ExceptionGroup):
        # Trio's error only reports that all addresses failed. The actual reason is in its cause.
        return reason_of(error.__cause__.exceptions[0])
    if isinstance(error, OSError) and error.errno is not None and error.errno > 0:
        return os.strerror(error.errno)
    return str(error) or "the connection was lost"


async def _no_guest(_address: str) -> Exchange:
    raise PeerError("password authentication is not enabled")


async def answer(
    connected: trio.SocketStream,
    me: PeerIdentity,
    secret: str,
    tls: HostTls,
    refusal: Callable[[PeerIdentity], str],
    exchange: Callable[[str], Awaitable[Exchange]] = _no_guest,
) -> PeerStream:
    """Run the server side of the handshake. The calling code is responsible for closing `connected`.

    ``refusal`` returns the reason to reject an authenticated peer, or an empty string to accept it.
    ``exchange`` creates the local side of a password exchange for a peer address, and raises `PeerError` if
    password authentication is not allowed.

    Raises:
        PeerError: the peer is rejected.
    """
    _keep_lively(connected)
    side = Callee(me, secret, os.urandom(NONCE_BYTES))
    stream: Connection = connected
    with trio.move_on_after(HANDSHAKE_S) as proving:
        try:
            stream = await tls.secure_answer(connected)
            while side.caller is None:
                reply = side.feed(await _some(stream))
                if side.has_called and tls.is_required and stream is connected:
                    raise PeerError(ONLY_TLS)
                if side.guest_share is not None and not side.is_guest:
                    proving.deadline += GUEST_S
                    ours = await exchange(str(stream.socket.getpeername()[0]))
                    secret = await trio.to_thread.run_sync(ours.secret_with, side.guest_share)
                    reply = side.admit_guest(ours.share, secret)
                if reply:
                    await stream.send_all(reply)
            if reason := refusal(side.caller):
                raise PeerError(reason)
            await stream.send_all(side.welcome())
        except PeerError as exc:
            if side.has_called:
                with suppress(trio.BrokenResourceError):
                    await stream.send_all(side.refuse(str(exc)))
            raise
        except trio.BrokenResourceError as exc:
            raise PeerError("the peer disconnected before authenticating") from exc
        return PeerStream(stream, side, side.caller)
    raise PeerError(f"the peer did not authenticate within {HANDSHAKE_S:.0f} s")


async def _some(stream: Connection) -> bytes:
    try:
        data = bytes(await stream.receive_some(RECEIVE_BYTES))
    except trio.BrokenResourceError as exc:
        raise PeerError("the connection was lost") from exc
    if not data:
        raise PeerError("the peer closed the connection")
    return data


def _keep_lively(stream: trio.SocketStream) -> None:
    """Enable TCP keepalive and a user timeout, so that the kernel detects a dead or partitioned peer."""
    for option, value in (
        (socket.TCP_USER_TIMEOUT, UNHEARD_MS),
        (socket.TCP_KEEPIDLE, SILENT_S),
        (socket.TCP_KEEPINTVL, 1),
    ):
        stream.setsockopt(socket.IPPROTO_TCP, option, value)
    stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)

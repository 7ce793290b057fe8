"""TLS for connections between hosts.

TLS runs over memory BIOs, so that a side that rejects a certificate can still send the alert before it closes
the connection.
"""

# Postpone the evaluation of annotations, so that the fork server does not have to import `ssl`.

import socket
import ssl
from collections.abc import Mapping

import trio

from pycluster.bus.peers.handshake import PeerError
from pycluster.runtime.certificates import CertificateError, TlsFiles, ssl_error_reason
from pycluster.runtime.frames import RECEIVE_BYTES

TLS_FIRST_BYTE = b"\x16"
"""The first byte of a TLS handshake. A plaintext frame starts with its length, whose first byte is much
smaller.
"""
CHUNK_BYTES = 256 * 1024
"""The number of bytes encrypted at a time."""
NO_TLS = "the peer does not use TLS; set --tls-cluster no until all hosts have certificates"
HANDSHAKE_CLOSED = (
    "the peer closed the connection during the TLS handshake; its bus.log reports whether the handshake "
    "timed out or that host has no certificate"
)
UNEXPECTED_TLS = "the peer uses TLS, but this host has no --tls-cert-file and --tls-ca-cert-file"


class TlsHandshakeError(PeerError):
    """The TLS handshake of an outgoing connection has failed."""


class HostTls:
    """Applies the Redis-style TLS settings to connections between hosts.

    Replaced certificate files take effect from the next connection.

    Args:
        settings: The configured ``tls-*`` settings. TLS is disabled if there is no certificate.
    """

    def __init__(self, settings: Mapping[str, str]) -> None:
        files = TlsFiles.of(settings)
        self._files = files if files is not None and files.knows_authorities else None
        self.calls = TlsFiles.between_hosts(settings) is not None
        """Whether outgoing connections use TLS."""
        self.is_required = self.calls and settings.get("tls-required", "yes") == "yes"
        """Whether incoming connections must use TLS too."""
        self._file_stamps: object = None
        self._contexts: dict[bool, ssl.SSLContext] = {}

    async def secure_call(self, stream: trio.SocketStream) -> TlsStream:
        """Start TLS on an outgoing connection. Raises `TlsHandshakeError` on failure."""
        try:
            return await self._wrap(stream, server_side=False)
        except trio.BrokenResourceError as exc:
            raise TlsHandshakeError(HANDSHAKE_CLOSED) from exc
        except PeerError as exc:
            raise TlsHandshakeError(str(exc)) from exc.__cause__

    async def secure_answer(self, stream: trio.SocketStream) -> TlsStream | trio.SocketStream:
        """Start TLS on an incoming connection if its first byte begins a TLS handshake."""
        try:
            first_byte = await stream.socket.recv(1, socket.MSG_PEEK)
        except OSError as exc:
            raise trio.BrokenResourceError from exc
        if first_byte != TLS_FIRST_BYTE:
            return stream
        if self._files is None:
            raise PeerError(UNEXPECTED_TLS)
        return await self._wrap(stream, server_side=True)

    async def _wrap(self, stream: trio.SocketStream, *, server_side: bool) -> TlsStream:
        secured = TlsStream(stream, self._context(server_side=server_side), server_side=server_side)
        await secured.do_handshake()
        return secured

    def _context(self, *, server_side: bool) -> ssl.SSLContext:
        assert self._files is not None, "TLS requires a certificate"
        stamps = self._files.stamps
        if stamps != self._file_stamps:
            try:
                contexts = {side: self._files.context(server_side=side) for side in (True, False)}
            except CertificateError as exc:
                # The files may be in the middle of being replaced. Keep using the previous contexts.
                if not self._contexts:
                    raise PeerError(f"this host has no usable certificate: {exc}") from exc
            else:
                self._contexts, self._file_stamps = contexts, stamps
        return self._contexts[server_side]


class TlsStream(trio.abc.Stream):
    """TLS over a socket stream. One task may send while another receives."""

    def __init__(self, stream: trio.SocketStream, context: ssl.SSLContext, *, server_side: bool) -> None:
        self._stream = stream
        self.socket = stream.socket
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=server_side)
        self._send_lock = trio.Lock()

    async def do_handshake(self) -> None:
        """Perform the TLS handshake.

        Raises:
            PeerError: either side rejects the other.
            trio.BrokenResourceError: the connection is lost.
        """
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._flush()
                await self._fill_incoming()
            except ssl.SSLEOFError as exc:
                raise trio.BrokenResourceError from exc
            except ssl.SSLError as exc:
                # Send the TLS alert, so that the peer can report the reason.
                await self._flush()
                raise PeerError(_describe_tls_error(exc)) from exc
            else:
                await self._flush()
                return

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send `data`. Raises `trio.BrokenResourceError` if the connection is lost."""
        async with self._send_lock:
            for start in range(0, len(data), CHUNK_BYTES):
                try:
                    self._tls.write(data[start : start + CHUNK_BYTES])
                except ssl.SSLError as exc:
                    raise trio.BrokenResourceError from exc
                await self._flush()

    async def wait_send_all_might_not_block(self) -> None:
        """See :class:`trio.abc.SendStream`."""
        await self._stream.wait_send_all_might_not_block()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Receive some bytes, or ``b""`` at EOF. The framing layer detects truncation.

        Raises:
            PeerError: the peer rejects this host's certificate, or violates the TLS protocol.
            trio.BrokenResourceError: the connection is lost.
        """
        await trio.lowlevel.checkpoint()
        while True:
            try:
                return self._tls.read(RECEIVE_BYTES if max_bytes is None else max_bytes)
            except ssl.SSLWantReadError:
                # Any pending TLS protocol output is flushed with the next send.
                await self._fill_incoming()
            except ssl.SSLZeroReturnError, ssl.SSLEOFError:
                return b""
            except ssl.SSLError as exc:
                raise PeerError(_describe_tls_error(exc)) from exc

    async def aclose(self) -> None:
        """Close the connection."""
        await self._stream.aclose()

    async def _fill_incoming(self) -> None:
        if data := await self._stream.receive_some(RECEIVE_BYTES):
            self._incoming.write(data)
        else:
            self._incoming.write_eof()

    async def _flush(self) -> None:
        if data := self._outgoing.read():
            await self._stream.send_all(data)


def _describe_tls_error(error: ssl.SSLError) -> str:
    """Return an operator-friendly description of a TLS error."""
    reason = ssl_error_reason(error)
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the peer's certificate was rejected: {error.verify_message}"
    if error.reason == "WRONG_VERSION_NUMBER":
        return NO_TLS
    if error.reason == "PEER_DID_NOT_RETURN_A_CERTIFICATE":
        return "the peer presented no certificate"
    if " alert " in reason:
        return f"the peer rejected this host's certificate: {reason.partition(' alert ')[2]}"
    return f"TLS error: {reason}"

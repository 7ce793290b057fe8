"""TLS on the connections between hosts.

The protocol runs in memory, so that an end that refuses a certificate can still say why before it closes the
connection.
"""

# Annotations are not evaluated, so that the nursery need not load ssl.
from __future__ import annotations

import socket
import ssl
from collections.abc import Mapping

import trio

from pycluster.bus.peers.handshake import PeerError
from pycluster.runtime.certificates import CertificateError, TlsFiles, words_of
from pycluster.runtime.frames import RECEIVE_BYTES

FIRST_BYTE = b"\x16"
"""A connection that begins with this byte speaks TLS: our frames begin with their length, whose first byte is
far smaller."""
PIECE_BYTES = 256 * 1024
"""How much is encrypted at a time."""
NO_TLS = "it does not answer in TLS; until all hosts have certificates, --tls-cluster has to be no"
ONLY_TLS = "the caller has to use TLS, and does not: it needs --tls-cert-file, and --tls-cluster yes"
UNEXPECTED_TLS = "it speaks TLS, and this host has no --tls-cert-file and --tls-ca-cert-file"


class HostTls:
    """Secures one host's connections with others, as Redis's TLS settings say.

    Replaced files count from the next connection on.

    Args:
        settings: The ``tls-*`` settings that were given; without a certificate there is no TLS.
    """

    def __init__(self, settings: Mapping[str, str]) -> None:
        files = TlsFiles.of(settings)
        self._files = files if files is not None and files.knows_authorities else None
        self.calls = TlsFiles.between_hosts(settings) is not None
        """Whether connections to other hosts use TLS."""
        self.is_required = self.calls and settings.get("tls-required", "yes") == "yes"
        """Whether other hosts have to use TLS as well."""
        self._stamps: object = None
        self._contexts: dict[bool, ssl.SSLContext] = {}

    async def secure_call(self, stream: trio.SocketStream) -> TlsStream:
        """Begin TLS on a connection that this host has made; raises PeerError if one end does not accept the
        other."""
        try:
            return await self._secure(stream, server_side=False)
        except trio.BrokenResourceError as exc:
            raise PeerError(NO_TLS) from exc

    async def secure_answer(self, stream: trio.SocketStream) -> TlsStream | trio.SocketStream:
        """Begin TLS with a caller, if the caller does."""
        try:
            begin = await stream.socket.recv(1, socket.MSG_PEEK)
        except OSError as exc:
            raise trio.BrokenResourceError from exc
        if begin != FIRST_BYTE:
            return stream
        if self._files is None:
            raise PeerError(UNEXPECTED_TLS)
        return await self._secure(stream, server_side=True)

    async def _secure(self, stream: trio.SocketStream, *, server_side: bool) -> TlsStream:
        secured = TlsStream(stream, self._context(server_side=server_side), server_side=server_side)
        await secured.shake_hands()
        return secured

    def _context(self, *, server_side: bool) -> ssl.SSLContext:
        assert self._files is not None, "without a certificate there is no TLS"
        stamps = self._files.stamps
        if stamps != self._stamps:
            try:
                contexts = {side: self._files.context(server_side=side) for side in (True, False)}
            except CertificateError as exc:
                # While files are being replaced one by one, the previous ones are used.
                if not self._contexts:
                    raise PeerError(f"this host has no usable certificate: {exc}") from exc
            else:
                self._contexts, self._stamps = contexts, stamps
        return self._contexts[server_side]


class TlsStream(trio.abc.Stream):
    """TLS over a socket's stream; one task may send while another receives."""

    def __init__(self, stream: trio.SocketStream, context: ssl.SSLContext, *, server_side: bool) -> None:
        self._stream = stream
        self.socket = stream.socket
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=server_side)
        self._sending = trio.Lock()

    async def shake_hands(self) -> None:
        """Do the TLS handshake.

        Raises:
            PeerError: one end does not accept the other.
            trio.BrokenResourceError: the connection is lost.
        """
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._flush()
                await self._take()
            except ssl.SSLEOFError as exc:
                raise trio.BrokenResourceError from exc
            except ssl.SSLError as exc:
                # Send the alert, so that the other end learns the reason.
                await self._flush()
                raise PeerError(_problem(exc)) from exc
            else:
                await self._flush()
                return

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send; raises trio.BrokenResourceError."""
        async with self._sending:
            for start in range(0, len(data), PIECE_BYTES):
                try:
                    self._tls.write(data[start : start + PIECE_BYTES])
                except ssl.SSLError as exc:
                    raise trio.BrokenResourceError from exc
                await self._flush()

    async def wait_send_all_might_not_block(self) -> None:
        """See :class:`trio.abc.SendStream`."""
        await self._stream.wait_send_all_might_not_block()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Receive some bytes; none at the end. The frames above show whether the connection was cut.

        Raises:
            PeerError: the other end does not accept this one's certificate, or does not speak TLS any more.
            trio.BrokenResourceError: the connection is lost.
        """
        await trio.lowlevel.checkpoint()
        while True:
            try:
                return self._tls.read(RECEIVE_BYTES if max_bytes is None else max_bytes)
            except ssl.SSLWantReadError:
                # TLS's own answers leave together with what is sent next.
                await self._take()
            except (ssl.SSLZeroReturnError, ssl.SSLEOFError):
                return b""
            except ssl.SSLError as exc:
                raise PeerError(_problem(exc)) from exc

    async def aclose(self) -> None:
        """Close the connection."""
        await self._stream.aclose()

    async def _take(self) -> None:
        if data := await self._stream.receive_some(RECEIVE_BYTES):
            self._incoming.write(data)
        else:
            self._incoming.write_eof()

    async def _flush(self) -> None:
        if data := self._outgoing.read():
            await self._stream.send_all(data)


def _problem(error: ssl.SSLError) -> str:
    """Why two hosts cannot speak TLS, for the people who look after them."""
    reason = words_of(error)
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"its certificate is not accepted: {error.verify_message}"
    if reason == "wrong version number":
        return NO_TLS
    if reason == "peer did not return a certificate":
        return "it has no certificate"
    if " alert " in reason:
        return f"it does not accept this host's certificate: {reason.partition(' alert ')[2]}"
    return f"TLS fails: {reason}"

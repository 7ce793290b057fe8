"""TLS over memory BIOs, so that both clients wait on plain sockets, with or without TLS."""

import re
import socket
import ssl
from pathlib import Path
from ssl import SSLError as SSLError
from typing import Final

from pycluster.client.connections.tcp import DONT_WAIT
from pycluster.client.errors import UsageError

HANDSHAKE_CHUNK_BYTES: Final = 32_768
"""Maximum number of bytes per `recv` call during the handshake."""
RECORD_BYTES: Final = 16_384
"""The maximum size of a TLS record."""
PEM_CHECK_BYTES_MAX: Final = 1 << 20
_MISPLACED_BOM_PATTERN: Final = re.compile(
    rb"(?<=.)(?<!-----\n)(?<!-----\r\n)\xef\xbb\xbf-----BEGIN", re.DOTALL
)
_CR_LINE_ENDING_PATTERN: Final = re.compile(rb"-----BEGIN [^\r\n]*\r+\S")


_VERIFY_MODES: Final = {
    **{"none": ssl.CERT_NONE, "optional": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED},
    **{str(int(mode)): mode for mode in ssl.VerifyMode},
}


def parse_verify_mode(value: str | int | None) -> ssl.VerifyMode:
    """Parse ``ssl_cert_reqs``. None and 0 mean ``none``, and the ``ssl`` module's constant names are
    accepted.

    Raises:
        UsageError: the value is invalid.
    """
    try:
        if value is None or isinstance(value, str):
            return _VERIFY_MODES[str(value).lower().removeprefix("cert_")]
        return ssl.VerifyMode(value)
    except KeyError, ValueError:
        raise UsageError(
            f"invalid ssl_cert_reqs {value!r}; expected one of {', '.join(_VERIFY_MODES)}"
        ) from None


def make_context(
    *,
    ca_certs: str | None = None,
    ca_path: str | None = None,
    ca_data: str | bytes | None = None,
    certfile: str | None = None,
    keyfile: str | None = None,
    password: str | None = None,
    cert_reqs: str | int | None = "required",
    check_hostname: bool = True,
    min_version: ssl.TLSVersion | None = None,
    ciphers: str | None = None,
) -> ssl.SSLContext:
    """Build an SSL context from redis-py's ``ssl_*`` arguments. By default, the system's CAs are trusted.

    Raises:
        OSError, ValueError: a file is missing or is not a valid certificate.
    """
    for path in (ca_certs, certfile, keyfile):
        if path:
            _check_pem_encoding(path)
    context = ssl.create_default_context(cafile=ca_certs, capath=ca_path, cadata=ca_data)
    mode = parse_verify_mode(cert_reqs)
    context.check_hostname = check_hostname and mode is not ssl.CERT_NONE
    context.verify_mode = mode
    if certfile is not None:
        context.load_cert_chain(certfile, keyfile, password)
    if min_version is not None:
        context.minimum_version = min_version
    if ciphers is not None:
        context.set_ciphers(ciphers)
    return context


def _check_pem_encoding(path: str) -> None:
    """Raise UsageError for a PEM file that OpenSSL would either misread or reject without naming the
    cause.
    """
    if not Path(path).is_file():
        # A pipe can be read only once. If the file is missing, OpenSSL reports that itself.
        return
    with Path(path).open("rb") as file:
        data = file.read(PEM_CHECK_BYTES_MAX)
    if "-----BEGIN".encode("utf-16-le") in data:  # big-endian text contains these bytes too
        raise UsageError(f"{path} is encoded in UTF-16, which OpenSSL cannot read; save it as ASCII")
    if _CR_LINE_ENDING_PATTERN.search(data):
        raise UsageError(f"{path} has CR line endings, which OpenSSL cannot read; save it with LF or CRLF")
    # OpenSSL skips a byte-order mark only at the start of a file or directly after a PEM block.
    if _MISPLACED_BOM_PATTERN.search(data):
        raise UsageError(
            f"{path} has a byte-order mark that hides a PEM block from OpenSSL; save it as ASCII"
        )


class TlsSocket:
    """A TLS wrapper with the subset of the socket API that a connection uses.

    No method blocks, except ``recv`` without flags.
    """

    def __init__(self, sock: socket.socket, context: ssl.SSLContext, host: str) -> None:
        self.raw_socket = sock
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._unsent = b""
        self._pending_plaintext_bytes = 0  # number of plaintext bytes encrypted into ``_unsent``
        self.setsockopt = sock.setsockopt
        self.settimeout = sock.settimeout
        self.fileno = sock.fileno
        self.family = sock.family
        self.getsockname, self.getpeername = sock.getsockname, sock.getpeername
        self.shutdown = sock.shutdown
        self.close = sock.close

    def do_handshake(self) -> bool:
        """Advance the handshake. If this returns False, call it again when the socket is readable.

        Raises:
            OSError: the server's certificate was rejected, or the server does not support TLS.
        """
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                self._flush()
                try:
                    self._fill_incoming(self.raw_socket.recv(HANDSHAKE_CHUNK_BYTES, DONT_WAIT))
                except BlockingIOError:
                    return False
            else:
                self._flush()
                return True

    def _fill_incoming(self, chunk: bytes) -> None:
        if chunk:
            self._incoming.write(chunk)
        else:
            self._incoming.write_eof()

    def _flush(self) -> bool:
        """Send pending ciphertext. Return whether all of it has been sent."""
        self._unsent += self._outgoing.read()
        if self._unsent:
            try:
                self._unsent = self._unsent[self.raw_socket.send(self._unsent, DONT_WAIT) :]
            except BlockingIOError:
                return False
        return not self._unsent

    def send(self, payload: bytes | memoryview, flags: int = 0) -> int:
        """Send without blocking and return the number of plaintext bytes sent.

        A record is counted only once all of its ciphertext has been sent. Until then, the caller must pass
        the same bytes again.
        """
        if not self._pending_plaintext_bytes and not self._unsent and 0 < len(payload) <= RECORD_BYTES:
            count = self._tls.write(payload)
            if self._flush():
                return count
            self._pending_plaintext_bytes = count
        sent = 0
        view = memoryview(payload)
        while self._flush():
            sent += self._pending_plaintext_bytes
            self._pending_plaintext_bytes = 0
            if sent == len(view):
                break
            self._pending_plaintext_bytes = self._tls.write(view[sent : sent + RECORD_BYTES])
        return sent

    def recv(self, size: int, flags: int = 0) -> bytes:
        """Receive up to ``size`` bytes of ciphertext and return the plaintext, or ``b""`` at EOF.

        Raises BlockingIOError if no plaintext is available yet.
        """
        return self.decrypt(self.raw_socket.recv(size, flags))

    def decrypt(self, ciphertext: bytes) -> bytes:
        """Like :meth:`recv`, for bytes that were received from ``raw_socket``."""
        self._fill_incoming(ciphertext)
        chunks = []
        try:
            while chunk := self._tls.read(RECORD_BYTES):
                chunks.append(chunk)
                if not self._incoming.pending:
                    break  # each read returns a complete record, and an exception costs more than decrypting
        except ssl.SSLWantReadError:
            if not chunks and not self._incoming.eof:
                raise BlockingIOError from None
        except ssl.SSLZeroReturnError, ssl.SSLEOFError:
            pass  # EOF, possibly after some data
        return b"".join(chunks)

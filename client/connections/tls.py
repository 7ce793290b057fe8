"""TLS. The protocol runs in memory, so both clients wait for plain sockets, as without TLS."""

from __future__ import annotations

import re
import socket
import ssl
from pathlib import Path
from ssl import SSLError as SSLError
from typing import Final

from pycluster.client.errors import UsageError

PIECE_BYTES: Final = 32_768
"""How much of a handshake is read from the socket at a time."""
RECORD_BYTES: Final = 16_384
"""The size of the largest TLS record."""
PEM_BYTES_CHECKED: Final = 1 << 20
_HIDDEN_BLOCK: Final = re.compile(rb"(?<=.)(?<!-----\n)(?<!-----\r\n)\xef\xbb\xbf-----BEGIN", re.DOTALL)


_MODES: Final = {
    **{"none": ssl.CERT_NONE, "optional": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED},
    **{str(int(mode)): mode for mode in ssl.VerifyMode},
}


def verify_mode(given: str | int | None) -> ssl.VerifyMode:
    """The mode for ``ssl_cert_reqs``: None and 0 are ``none``, and names may be those of the module ``ssl``.

    Raises:
        UsageError: the value is not valid.
    """
    try:
        if given is None or isinstance(given, str):
            return _MODES[str(given).lower().removeprefix("cert_")]
        return ssl.VerifyMode(given)
    except (KeyError, ValueError):
        raise UsageError(f"ssl_cert_reqs is {given!r}, and can be {', '.join(_MODES)}") from None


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
    """Make a context from redis-py's ``ssl_*`` arguments. Without any, the system's authorities are trusted.

    Raises:
        OSError, ValueError: a file is missing or no certificate.
    """
    for path in (ca_certs, certfile, keyfile):
        if path:
            _check_encoding(path)
    context = ssl.create_default_context(cafile=ca_certs, capath=ca_path, cadata=ca_data)
    mode = verify_mode(cert_reqs)
    context.check_hostname = check_hostname and mode is not ssl.CERT_NONE
    context.verify_mode = mode
    if certfile is not None:
        context.load_cert_chain(certfile, keyfile, password)
    if min_version is not None:
        context.minimum_version = min_version
    if ciphers is not None:
        context.set_ciphers(ciphers)
    return context


def _check_encoding(path: str) -> None:
    """Raise UsageError for a PEM file that OpenSSL would misread, or reject without naming the cause."""
    if not Path(path).is_file():
        # A pipe can be read only once, and OpenSSL reports a missing file.
        return
    with Path(path).open("rb") as file:
        data = file.read(PEM_BYTES_CHECKED)
    if "-----BEGIN".encode("utf-16-le") in data or "-----BEGIN".encode("utf-16-be") in data:
        raise UsageError(f"{path} is encoded in UTF-16, which OpenSSL cannot read; save it as ASCII")
    # OpenSSL skips a mark at the start of a file or directly after a PEM block, and no other.
    if _HIDDEN_BLOCK.search(data):
        raise UsageError(
            f"{path} has a byte-order mark that hides a PEM block from OpenSSL; save it as ASCII"
        )


class TlsSocket:
    """A connected socket with TLS. It has the methods of a socket that a connection uses; none waits but
    ``recv`` without flags."""

    def __init__(self, sock: socket.socket, context: ssl.SSLContext, host: str) -> None:
        self._socket = sock
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
        self._unsent = b""
        self._promised = 0  # the plain bytes that ``_unsent`` was made from
        self.setsockopt = sock.setsockopt
        self.settimeout = sock.settimeout
        self.fileno = sock.fileno
        self.family = sock.family
        self.getsockname, self.getpeername = sock.getsockname, sock.getpeername
        self.shutdown = sock.shutdown
        self.close = sock.close

    def shake_hands(self) -> bool:
        """Continue the handshake; False: wait until the socket is readable, and call it again.

        Raises:
            OSError: the server's certificate is not accepted, or it does not speak TLS.
        """
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                self._flush()
                try:
                    self._take(PIECE_BYTES, socket.MSG_DONTWAIT)
                except BlockingIOError:
                    return False
            else:
                self._flush()
                return True

    def _take(self, size: int, flags: int) -> None:
        piece = self._socket.recv(size, flags)
        if piece:
            self._incoming.write(piece)
        else:
            self._incoming.write_eof()

    def _flush(self) -> bool:
        """Send encrypted bytes; returns whether all have been sent."""
        self._unsent += self._outgoing.read()
        if self._unsent:
            try:
                self._unsent = self._unsent[self._socket.send(self._unsent, socket.MSG_DONTWAIT) :]
            except BlockingIOError:
                return False
        return not self._unsent

    def send(self, payload: bytes | memoryview, flags: int = 0) -> int:
        """Send as much as the socket accepts now. A piece counts only when all of it was sent, encrypted:
        until then the caller has to pass it again."""
        sent = 0
        view = memoryview(payload)
        while self._flush():
            sent += self._promised
            self._promised = 0
            if sent == len(view):
                break
            self._promised = self._tls.write(view[sent : sent + RECORD_BYTES])
        return sent

    def recv(self, size: int, flags: int = 0) -> bytes:
        """Receive what has come, up to ``size`` encrypted bytes; empty: the server closed the connection.
        Raises BlockingIOError."""
        self._take(size, flags)
        pieces = []
        try:
            while piece := self._tls.read(RECORD_BYTES):
                pieces.append(piece)
        except ssl.SSLWantReadError:
            if not pieces and not self._incoming.eof:
                raise BlockingIOError from None
        except (ssl.SSLZeroReturnError, ssl.SSLEOFError):
            pass  # closed, perhaps after some data
        return b"".join(pieces)

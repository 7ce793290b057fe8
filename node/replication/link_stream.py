"""A connection from a node to another server, with or without TLS.

The engine encrypts, as it takes the connection over after the handshake.
"""

from socket import AF_UNIX
from typing import TYPE_CHECKING, Protocol

import trio

from pycluster.node.replication.unix_link import Neighbour

if TYPE_CHECKING:
    from pycluster.node._engine import TlsLink

RECORDS_BYTES = 64 * 1024


class SecuringEngine(Protocol):
    """The part of the engine that knows the certificates; see ``Engine``."""

    def connect_tls(self, host: str) -> "TlsLink":
        """Begin a TLS connection."""

    def secure(self, fd: int, tls: "TlsLink") -> None:
        """Take over the encryption of a connection."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """Settings."""


class LinkStream(trio.abc.AsyncResource):
    """A connected stream.

    Args:
        stream: The connection.
        tls: Encrypts it; None if it is not encrypted.
    """

    def __init__(self, stream: trio.SocketStream, tls: "TlsLink | None" = None) -> None:
        self._stream = stream
        self._tls = tls

    @property
    def socket(self) -> trio.socket.SocketType:
        """The connection's socket."""
        return self._stream.socket

    @property
    def is_over_unix(self) -> bool:
        """Whether it goes over a Unix socket, on which the other server sees no address."""
        return self.socket.family == AF_UNIX

    def hand_over(self, engine: SecuringEngine) -> None:
        """Hand the encryption over to the engine, just before it takes over the socket."""
        if self._tls is not None:
            engine.secure(self.socket.fileno(), self._tls)

    async def aclose(self) -> None:
        """Close the connection."""
        await self._stream.aclose()

    async def send_all(self, data: bytes) -> None:
        """Send; raises trio.BrokenResourceError."""
        await self._stream.send_all(data if self._tls is None else self._tls.encrypt(data))

    async def receive_some(self, max_bytes: int) -> bytes:
        """Receive some bytes, none at the end; more than ``max_bytes`` if the connection is encrypted.

        Raises trio.BrokenResourceError, also if the other server's certificate is not accepted.
        """
        if self._tls is None:
            return bytes(await self._stream.receive_some(max_bytes))
        while records := await self._stream.receive_some(RECORDS_BYTES):
            data, answer = self._tls.decrypt(records)
            if answer:
                await self._stream.send_all(answer)
            if problem := self._tls.problem:
                raise trio.BrokenResourceError(f"TLS: {problem}")
            if data:
                return data
        return b""


async def open_link(
    engine: SecuringEngine, host: str, port: int, *, is_member: bool, neighbour: Neighbour | None = None
) -> LinkStream:
    """Connect to another server, with TLS if the settings say so, or to a neighbour's socket.

    Within a cluster that is ``tls-cluster``, but connections that stay on this host are not encrypted. For
    all other servers it is ``tls-replication``.

    Raises:
        EngineError: the settings name no certificates.
        OSError: the server cannot be reached.
    """
    if neighbour is not None and (stream := neighbour.connect()) is not None:
        return LinkStream(stream)
    stream = await trio.open_tcp_stream(host, port)
    setting = "tls-cluster" if is_member else "tls-replication"
    is_secured = engine.config_get(setting)[setting] == "yes"
    if is_secured and not (is_member and _is_on_own_host(stream)):
        return LinkStream(stream, engine.connect_tls(host))
    return LinkStream(stream)


def _is_on_own_host(stream: trio.SocketStream) -> bool:
    return bool(stream.socket.getpeername()[0] == stream.socket.getsockname()[0])

"""An outgoing connection from a node to another server, with or without TLS.

The engine's TLS implementation is used, because the engine takes over the connection after the handshake.
"""

from functools import partial
from socket import AF_UNIX
from typing import TYPE_CHECKING

import trio

from pycluster.node._engine import Engine
from pycluster.node.replication.unix_link import LocalPeer
from pycluster.runtime.sockets.tcp_links import open_tcp_link, receive_unless_stalled

if TYPE_CHECKING:
    from pycluster.node._engine import TlsLink

TLS_RECEIVE_BYTES = 64 * 1024


class LinkStream(trio.abc.AsyncResource):
    """A connected stream with optional TLS.

    Args:
        stream: The connection.
        tls: The TLS session, or None for plaintext.
    """

    def __init__(self, stream: trio.SocketStream, tls: TlsLink | None = None) -> None:
        self._stream = stream
        self._tls = tls

    @property
    def socket(self) -> trio.socket.SocketType:
        """The underlying socket."""
        return self._stream.socket

    @property
    def is_unix_socket(self) -> bool:
        """Whether this is a Unix socket connection, on which the peer sees no IP address."""
        return self.socket.family == AF_UNIX

    def transfer_tls(self, engine: Engine) -> None:
        """Pass the TLS session to the engine. Call this just before the engine takes over the socket."""
        if self._tls is not None:
            engine.attach_tls(self.socket.fileno(), self._tls)

    async def aclose(self) -> None:
        """Close the connection."""
        await self._stream.aclose()

    async def send_all(self, data: bytes) -> None:
        """Send all of `data`. Raises `trio.BrokenResourceError` if the connection is lost."""
        await self._stream.send_all(data if self._tls is None else self._tls.encrypt(data))

    async def receive_some(self, max_bytes: int) -> bytes:
        """Receive some bytes, or ``b""`` at EOF. With TLS, the result may exceed ``max_bytes``.

        Raises `trio.BrokenResourceError` if the connection is lost or the server's certificate is rejected.
        """
        if self._tls is None:
            return bytes(await self._stream.receive_some(max_bytes))
        while records := await self._stream.receive_some(TLS_RECEIVE_BYTES):
            data, response = self._tls.decrypt(records)
            if response:
                await self._stream.send_all(response)
            if problem := self._tls.problem:
                raise trio.BrokenResourceError(f"TLS: {problem}")
            if data:
                return data
        return b""

    async def receive_unless_stalled(self, max_bytes: int) -> bytes:
        """Like :meth:`receive_some`, but treat a connection that a partition has stalled as lost."""
        return await receive_unless_stalled(self.socket, partial(self.receive_some, max_bytes))


async def open_link(
    engine: Engine, host: str, port: int, *, is_member: bool, local_peer: LocalPeer | None = None
) -> LinkStream:
    """Connect to another server over TCP, or to a node on the same host over its Unix socket.

    TLS is controlled by ``tls-cluster`` for cluster members and by ``tls-replication`` for other servers.
    Connections to members on the same host are never encrypted.

    Raises:
        EngineError: TLS is enabled but no certificates are configured.
        OSError: the server is unreachable.
    """
    if local_peer is not None and (stream := local_peer.connect()) is not None:
        return LinkStream(stream)
    stream = await open_tcp_link(host, port)
    setting = "tls-cluster" if is_member else "tls-replication"
    uses_tls = engine.config_get(setting)[setting] == "yes"
    if uses_tls and not (is_member and _is_on_own_host(stream)):
        return LinkStream(stream, engine.connect_tls(host))
    return LinkStream(stream)


def _is_on_own_host(stream: trio.SocketStream) -> bool:
    return bool(stream.socket.getpeername()[0] == stream.socket.getsockname()[0])

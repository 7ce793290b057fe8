"""A replication link that uses the TLS context of the source's client, which needs no client certificate."""

import ssl
from typing import Self

import trio

from pycluster.client import Address
from pycluster.node.replication.link_stream import LinkStream
from pycluster.runtime.sockets.tcp_links import open_tcp_link


class ClientTlsLink(LinkStream):
    """A TLS connection to a source. Unlike a node's link, it is never passed to an engine."""

    def __init__(self, stream: trio.SocketStream, context: ssl.SSLContext, host: str) -> None:
        super().__init__(stream)
        self._encrypted = trio.SSLStream(stream, context, server_hostname=host, https_compatible=True)

    @classmethod
    async def open(cls, address: Address, context: ssl.SSLContext) -> Self:
        """Connect to `address`. The first `send_all` performs the handshake. Raises `OSError`."""
        return cls(await open_tcp_link(address.host, address.port), context, address.host)

    async def send_all(self, data: bytes) -> None:
        """Send all of `data`. Raises `trio.BrokenResourceError`."""
        await self._encrypted.send_all(data)

    async def receive_some(self, max_bytes: int) -> bytes:
        """Receive some bytes, or ``b""`` at EOF. Raises `trio.BrokenResourceError`."""
        return bytes(await self._encrypted.receive_some(max_bytes))

"""A persistent connection to a node, so that frequent polling does not have to authenticate each time."""

import attrs
import hiredis
import trio

from pycluster.runtime.certificates import CertificateError
from pycluster.supervisor.connections.node_login import log_in
from pycluster.supervisor.connections.probe import RECEIVE_BYTES, Target
from pycluster.supervisor.report.node_replies import ProbeError

REPLIES_BYTES_MAX = 16 * 1024 * 1024
"""Replies larger than this cannot come from a node."""


@attrs.define
class NodeConnection:
    """A persistent connection to one node, opened on demand. Concurrent requests are serialized."""

    target: Target
    _stream: trio.abc.Stream | None = attrs.field(default=None, init=False)
    _lock: trio.Lock = attrs.field(factory=trio.Lock, init=False)

    async def query(
        self, request: bytes, replies_count: int, *, timeout_s: float, text_errors: str = "replace"
    ) -> list[object]:
        """Send pipelined commands and return their replies. Error replies are returned as values.

        Args:
            request: The encoded commands.
            replies_count: The number of replies to expect.
            timeout_s: The timeout for the whole call.
            text_errors: The error handler for invalid UTF-8, as in `codecs.decode`.

        Raises:
            ProbeError: the node is unreachable or does not reply in time.
        """
        with trio.move_on_after(timeout_s):
            async with self._lock:
                return await self._query(request, replies_count, text_errors)
        raise ProbeError("no response")

    async def close(self) -> None:
        """Close the connection. The next request reconnects."""
        async with self._lock:
            await self._disconnect()

    async def _query(self, request: bytes, replies_count: int, text_errors: str) -> list[object]:
        try:
            if self._stream is not None:
                try:
                    return await self._round_trip(self._stream, request, replies_count, text_errors)
                except (OSError, trio.BrokenResourceError):
                    # The node has closed the connection, for example because it restarted.
                    await self._disconnect()
            self._stream = await self._connect()
            return await self._round_trip(self._stream, request, replies_count, text_errors)
        except (OSError, trio.BrokenResourceError, hiredis.ProtocolError, CertificateError) as exc:
            await self._disconnect()
            raise ProbeError(str(exc) or "the connection was lost") from exc
        except trio.Cancelled:
            # Otherwise the pending replies would be mistaken for those of the next request.
            await self._disconnect()
            raise

    async def _disconnect(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            await trio.aclose_forcefully(stream)

    async def _connect(self) -> trio.abc.Stream:
        stream: trio.abc.Stream = await trio.open_tcp_stream(self.target.host, self.target.port)
        try:
            if self.target.tls is not None:
                stream = trio.SSLStream(stream, self.target.tls.context(server_side=False))
            if self.target.secret:
                await log_in(stream, self.target.secret)
        except BaseException:
            await trio.aclose_forcefully(stream)
            raise
        return stream

    async def _round_trip(
        self, stream: trio.abc.Stream, request: bytes, replies_count: int, text_errors: str
    ) -> list[object]:
        await stream.send_all(request)
        reader = hiredis.Reader(encoding="utf-8", errors=text_errors)
        replies: list[object] = []
        received_bytes = 0
        while len(replies) < replies_count:
            reply = reader.gets()
            if reply is not False:
                replies.append(reply)
                continue
            data = bytes(await stream.receive_some(RECEIVE_BYTES))
            received_bytes += len(data)
            if not data or received_bytes > REPLIES_BYTES_MAX:
                raise ConnectionError(
                    "the node closed the connection" if not data else "the reply is too long"
                )
            reader.feed(data)
        return replies

"""A connection to a node that is kept: asking once a second then costs no login."""

import attrs
import hiredis
import trio

from pycluster.runtime.certificates import CertificateError
from pycluster.supervisor.links.node_login import log_in
from pycluster.supervisor.links.probe import RECEIVE_BYTES, Target
from pycluster.supervisor.report.node_replies import ProbeError

REPLIES_BYTES_MAX = 16 * 1024 * 1024
"""Beyond that it is no node that answers."""


@attrs.define
class KeptLink:
    """Asks one node; connects when that is necessary. Concurrent tasks take turns."""

    target: Target
    _stream: trio.abc.Stream | None = attrs.field(default=None, init=False)
    _lock: trio.Lock = attrs.field(factory=trio.Lock, init=False)

    async def ask(
        self, request: bytes, replies_count: int, *, timeout_s: float, text_errors: str = "replace"
    ) -> list[object]:
        """The replies to commands that were sent at once; errors among them are values.

        Args:
            request: The commands.
            replies_count: How many there are.
            timeout_s: How long all of it may take.
            text_errors: What becomes of bytes that are no text, as for :func:`codecs.decode`.

        Raises:
            ProbeError: the node cannot be reached, or does not answer in time.
        """
        with trio.move_on_after(timeout_s):
            async with self._lock:
                return await self._ask(request, replies_count, text_errors)
        raise ProbeError("no answer")

    async def close(self) -> None:
        """Let go of the connection; the next question makes another."""
        async with self._lock:
            await self._disconnect()

    async def _ask(self, request: bytes, replies_count: int, text_errors: str) -> list[object]:
        try:
            if self._stream is not None:
                try:
                    return await self._converse(self._stream, request, replies_count, text_errors)
                except (OSError, trio.BrokenResourceError):
                    # It has closed the connection since, as it does when it starts again.
                    await self._disconnect()
            self._stream = await self._connect()
            return await self._converse(self._stream, request, replies_count, text_errors)
        except (OSError, trio.BrokenResourceError, hiredis.ProtocolError, CertificateError) as exc:
            await self._disconnect()
            raise ProbeError(str(exc) or "the connection broke") from exc
        except trio.Cancelled:
            # What it still has to say would be taken for the next answer.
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

    async def _converse(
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

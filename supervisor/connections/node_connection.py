"""A persistent connection to a node, so that frequent polling does not have to authenticate each time."""

from functools import partial

import attrs
import trio

from pycluster.supervisor.connections.exchange import (
    request_replies,
    run_exchange,
)
from pycluster.supervisor.connections.node_login import log_in
from pycluster.supervisor.connections.probe import Target
from pycluster.supervisor.report.node_replies import ProbeError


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
        new_exchange = partial(request_replies, request, replies_count, text_errors=text_errors)
        try:
            if self._stream is not None:
                try:
                    return await run_exchange(self._stream, new_exchange())
                except OSError:
                    # The node has closed the connection, for example because it restarted.
                    await self._disconnect()
            self._stream = await self.target.open_stream()
            await run_exchange(self._stream, log_in(self.target.secret))
            return await run_exchange(self._stream, new_exchange())
        except OSError as exc:
            await self._disconnect()
            raise ProbeError(str(exc)) from exc
        except BaseException:
            # Otherwise the pending replies would be mistaken for those of the next request.
            await self._disconnect()
            raise

    async def _disconnect(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            await trio.aclose_forcefully(stream)

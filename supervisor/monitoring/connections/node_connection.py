"""A persistent connection to a node, so that frequent polling does not have to authenticate each time."""

from functools import partial

import attrs
import trio

from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query, log_in, run_exchange
from pycluster.supervisor.monitoring.connections.probe import Target


@attrs.define
class NodeConnection:
    """A persistent connection to one node, opened on demand. Concurrent requests are serialized."""

    target: Target
    _stream: trio.abc.Stream | None = attrs.field(default=None, init=False)
    _lock: trio.Lock = attrs.field(factory=trio.Lock, init=False)

    async def query[T](self, query: Query[T], *, timeout_s: float, keep_open: bool = True) -> T:
        """Run a query. Raises `ProbeError` if there is no valid reply within `timeout_s`."""
        with trio.move_on_after(timeout_s):
            async with self._lock:
                try:
                    return await self._query(query)
                finally:
                    if not keep_open:
                        await self._disconnect()
        raise ProbeError("no response")

    async def close(self) -> None:
        """Close the connection, even if the calling task is cancelled. The next request reconnects."""
        with trio.CancelScope(shield=True):
            async with self._lock:
                await self._disconnect()

    async def _query[T](self, query: Query[T]) -> T:
        new_exchange = partial(query.exchange, is_plain=self.target.is_plain)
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
        except ProbeError:
            # The parser rejected the replies. All have been read, so the connection remains usable.
            raise
        except BaseException:
            # Otherwise the pending replies would be mistaken for those of the next request.
            await self._disconnect()
            raise

    async def _disconnect(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            await trio.aclose_forcefully(stream)

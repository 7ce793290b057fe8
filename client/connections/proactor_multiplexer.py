"""A multiplexed connection for asyncio's proactor loop, the default on Windows."""

import asyncio
from collections.abc import Awaitable, Callable

from pycluster.client.connections.async_readiness import wait_readable, wait_writable
from pycluster.client.connections.asyncio_multiplexer import AsyncioMultiplexer


class ProactorMultiplexer(AsyncioMultiplexer):
    """Replaces the readiness callbacks, which this loop lacks, with short-lived tasks.

    A task exists only while commands are in flight, so an unclosed client leaves none behind.
    """

    _reader: asyncio.Future[None] | None = None
    _writer: asyncio.Future[None] | None = None

    def _watch_readable(self) -> None:
        if self._open and self._reader is None and self._in_flight:
            self._reader = self._when_done(wait_readable(self._connection.raw_socket), self._on_reader_done)

    def _watch_writable(self) -> None:
        if self._open and self._writer is None:
            self._writer = self._when_done(wait_writable(self._connection.raw_socket), self._on_writer_done)

    def _unwatch_writable(self) -> None:
        """Do nothing, because each task waits only once."""

    def _unwatch_all(self) -> None:
        for task in (self._reader, self._writer):
            if task is not None:
                task.cancel()

    def _when_done(self, wait: Awaitable[None], callback: Callable[[], None]) -> asyncio.Future[None]:
        # A callback runs outside any task, so it may resume the waiting tasks synchronously.
        def on_done(task: asyncio.Future[None]) -> None:
            if task.cancelled() or task.exception() is not None:
                self.abort(self._connection_lost_error("interrupted"))
            elif self._open:
                callback()

        task = asyncio.ensure_future(wait)
        task.add_done_callback(on_done)
        return task

    def _send(self) -> bool:
        is_sent = super()._send()
        self._watch_readable()
        return is_sent

    def _on_reader_done(self) -> None:
        self._reader = None
        self._on_readable()
        self._watch_readable()

    def _on_writer_done(self) -> None:
        self._writer = None
        self._send_remaining()
        if self._unsent:
            self._watch_writable()

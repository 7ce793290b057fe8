"""Lets any number of event loops use one async client, successively or in several threads at once.

Event loops report nothing when they end. The client therefore checks its known loops whenever a new one
arrives, which bounds their number by the most that ever ran at once.
"""

import asyncio
import sys
from collections.abc import Callable, Container
from functools import partial
from threading import get_ident
from typing import Any

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_readiness import is_proactor
from pycluster.client.connections.async_spares import SpareConnections
from pycluster.client.connections.event_loop import (
    call_soon_threadsafe,
    import_anyio_backends,
    is_closed,
    running_loop,
)
from pycluster.client.executors.async_connections import AsyncConnections
from pycluster.client.forks import check_fork, track_forks
from pycluster.client.routing.router import Router


class ConnectionsByLoop:
    """The connections of each event loop that uses a client. Thread-safe, because each step is atomic.

    Attributes:
        closed: Whether the client has been closed.
    """

    def __init__(self, router: Router) -> None:
        self._router = router
        self._spares = SpareConnections(router.options.pool_size_max)
        self._by_loop: dict[Any, AsyncConnections] = {}
        self._latest: AsyncConnections | None = None
        self.closed = False
        track_forks(self)
        import_anyio_backends()

    def reset_after_fork(self) -> None:
        """Drop the parent's connections, and choose other replicas and backoff delays than the parent."""
        self._latest = None
        while self._by_loop:
            self._by_loop.popitem()[1].abandon(AsyncConnection.close)
        self._spares.retain(())
        self._router.rng.seed()

    def current(self) -> AsyncConnections:
        """Return the connections of the running event loop."""
        connections = self._latest
        if connections is not None and connections.is_current() and not connections.closed:
            return connections
        check_fork()
        loop = running_loop()
        connections = self._by_loop.get(loop)
        if connections is None:
            import_anyio_backends()
            self._release_ended_loops()
            connections = self._by_loop[loop] = AsyncConnections(self._router, self._spares)
        elif connections.thread_id != get_ident():
            connections.bind_to_thread()
        if self.closed:  # after a concurrent `close`, nothing else would close these connections
            self._by_loop.pop(loop, None)
            connections.close()
        self._latest = connections
        return connections

    def _release_ended_loops(self) -> None:
        """Keep the idle connections of closed loops, and close those of loops that nobody runs any more."""
        for loop, connections in self._by_loop.copy().items():
            has_closed = is_closed(loop)
            if not (has_closed or _is_left_behind(loop, connections.thread_id)):
                continue
            if self._by_loop.pop(loop, None) is None:  # another thread was faster
                continue
            connections.is_current = lambda: False
            if not has_closed:
                connections.retain(())
            elif isinstance(loop, asyncio.AbstractEventLoop) and is_proactor(loop):
                connections.abandon(AsyncConnection.close)  # Windows binds a socket to one completion port
            else:
                connections.abandon(self._spares.put)

    def retain(self, known: Container[Address]) -> None:
        """Close the connections of all loops to nodes that have left the cluster."""
        self._spares.retain(known)
        for loop, connections in self._by_loop.copy().items():
            _run_in_loop(loop, connections, partial(connections.retain, known))

    def close_unused(self) -> None:
        """Close the connections of the event loops that have ended."""
        check_fork()
        self._release_ended_loops()
        self._spares.retain(())

    def close(self, *, is_finalizer: bool = False) -> None:
        """Close all connections. In-flight commands still complete.

        A finalizer may have interrupted the running loop at any point, so it only schedules the work.
        """
        self.closed = True
        self.close_unused()
        self._latest = None
        for loop, connections in self._by_loop.copy().items():
            self._by_loop.pop(loop, None)
            if is_finalizer:
                call_soon_threadsafe(loop, connections.close)
            else:
                _run_in_loop(loop, connections, connections.close)


def _run_in_loop(loop: Any, connections: AsyncConnections, callback: Callable[[], None]) -> None:
    if connections.is_current():
        callback()
    else:
        call_soon_threadsafe(loop, callback)


def _is_left_behind(loop: Any, thread_id: int) -> bool:
    """Return whether a loop has stopped without being closed, and no other thread is likely to resume it."""
    if not isinstance(loop, asyncio.AbstractEventLoop) or loop.is_running():
        return False
    return thread_id == get_ident() or thread_id not in sys._current_frames()

"""Loads and refreshes the slot table of the async client."""

from contextlib import closing, suppress
from functools import partial
from typing import Any

from pycluster.client.address import Address
from pycluster.client.connections.async_calls import Call
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.dialing import TIMED_OUT
from pycluster.client.errors import (
    ClosedError,
    ClusterError,
    ConnectionFailedError,
    DeadlineExceededError,
    NoNodeReachableError,
)
from pycluster.client.executors.async_loops import ConnectionsByLoop
from pycluster.client.routing.router import CLUSTER_SLOTS, Router
from pycluster.runtime.clock import monotonic_ms


class AsyncSlotLoader:
    """Fetches the slot table, once for all tasks of an event loop.

    Each method charges its ``timer`` for the silence of the nodes that it has queried.
    """

    def __init__(self, router: Router, loops: ConnectionsByLoop) -> None:
        self._router, self._loops = router, loops

    async def load(self, timer: CallTimer) -> None:
        """Load the slot table unless it is loaded. Raises the same errors as :meth:`reload`."""
        fetches = self._loops.current().slot_fetch
        while not self._router.slots.loaded:
            query = self._new_query(timer, timer.end_ms, timer.limit_ms)
            await fetches.run(partial(self._fetch, query), query)
            timer.charge(query.charged_ms)

    async def reload(self, timer: CallTimer) -> None:
        """Fetch the slot table now. Raises NoNodeReachableError, DeadlineExceededError or ClosedError."""
        await self._fetch(self._new_query(timer, timer.end_ms, timer.limit_ms))

    async def refresh_if_due(self, timer: CallTimer) -> None:
        """Refresh the slot table if that is due, using at most half of the remaining time.

        If another task is already refreshing, wait for it only if a node is known to be unresponsive.
        """
        refresh, now_ms = self._router.refresh, monotonic_ms()
        if not refresh.is_due(now_ms):
            return
        fetches = self._loops.current().slot_fetch
        if fetches.is_running and not refresh.unresponsive:
            return
        query = self._new_query(timer, (now_ms + timer.end_ms) // 2, timer.limit_ms // 2)
        # After a failure the refresh stays due, and the commands report their own errors.
        with suppress(NoNodeReachableError, DeadlineExceededError, ClosedError):
            await fetches.run(partial(self._fetch, query), query)
        timer.charge(query.charged_ms)

    def _new_query(self, timer: CallTimer, end_ms: int, limit_ms: int) -> Call:
        start_ms = timer.start_ms + timer.spent_ms
        return Call(self._router.seeds[0], CLUSTER_SLOTS, True, True, start_ms, end_ms, limit_ms)

    async def _fetch(self, query: Call) -> None:
        """Send ``query`` to one node after another. Their silences together may reach its limit."""
        router, limit_ms = self._router, query.limit_ms
        steps = router.refresh_steps()
        try:
            address = next(steps)
            while True:
                address = steps.send(await self._query(query, address, limit_ms - query.charged_ms))
        except StopIteration:
            router.refresh.finish(succeeded=True, now_ms=monotonic_ms())
            self._loops.retain(router.known_addresses())
        except NoNodeReachableError:
            router.refresh.finish(succeeded=False, now_ms=monotonic_ms())
            raise

    async def _query(self, query: Call, address: Address, limit_ms: int) -> Any:
        """Return one node's reply or error. Raises ClosedError."""
        if limit_ms <= 0 < query.charged_ms:
            return ConnectionFailedError(address, TIMED_OUT)
        connections, now_ms = self._loops.current(), monotonic_ms()
        query.address = address
        query.limit_ms = self._router.query_deadline_ms(now_ms, now_ms + max(1, limit_ms)) - now_ms
        try:
            if connections.pool_of(address).has_free():
                return await connections.request(query, None)
            # The callers that occupy the pool may be waiting for this very refresh.
            with closing(await AsyncConnection.open(address, self._router.options, query)) as temporary:
                return await temporary.request(query)
        except ClosedError:
            raise
        except ClusterError as exc:
            connections.handle_failure(address, exc)
            return exc

"""Loads and refreshes the slot table for the blocking client, one thread at a time."""

import contextlib

from pycluster.client.address import Address
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.fair_entries import FairEntries
from pycluster.client.connections.pool import Borrowed
from pycluster.client.errors import ClosedError, DeadlineExceededError, NoNodeReachableError
from pycluster.client.executors.exchange import RoundTrip, run_round_trips
from pycluster.client.executors.transport import Transport
from pycluster.client.routing.router import CLUSTER_SLOTS
from pycluster.client.silence import Silence
from pycluster.client.time_limit import TimeLimit
from pycluster.runtime import clock


class SlotLoader:
    """Queries nodes for the slot table. Thread-safe, but a forked child needs a new instance."""

    def __init__(self, transport: Transport) -> None:
        self._transport, self._router = transport, transport.router
        # This one-entry pool acts as a lock: only the thread that holds the entry fetches the slot table.
        self._lock: FairEntries[Connection] = FairEntries(1)

    def load(self, limit: TimeLimit) -> None:
        """Load the first table, or wait for the thread that is loading it.

        Raises:
            NoNodeReachableError, DeadlineExceededError, ClosedError: the table could not be loaded.
        """
        router = self._router
        if self._transport.closed:
            raise ClosedError("the client is closed")
        is_probe, pools = router.has_outage(None), self._transport.pools
        earlier_ms = {pool: pool.silence.total_ms for pool in pools.copy().values()}

        def silence_ms() -> int:
            return sum([pool.silence.since(earlier_ms.get(pool, 0)) for pool in pools.copy().values()])

        def is_down() -> bool:
            is_silent = silence_ms() >= limit.silence_ms
            return limit.is_fail_fast and (is_silent or (not is_probe and router.has_outage(None)))

        borrowed: Borrowed = []
        try:
            self._lock.acquire(borrowed, limit.end_ms, lambda: router.slots.loaded or is_down())
            if router.slots.loaded:
                return
            if not borrowed or is_down():
                silent_ms = limit.silence_ms if is_down() else silence_ms()
                raise limit.timeout_error("the slot table", None, silent_ms, maybe_executed=False)
            self.fetch(limit.after_silence(silence_ms()), [])
        except NoNodeReachableError:
            router.refresh.finish(succeeded=False, now_ms=clock.monotonic_ms())
            raise
        finally:
            self._lock.discard(borrowed)

    def refresh_if_due(self, limit: TimeLimit) -> int:
        """Refresh the table if that is due, within half of the limit. Failures are not raised.

        If another thread is already refreshing, wait for it only if a node is known to be unresponsive.
        Returns the time that silent nodes have cost.
        """
        refresh, start_ms = self._router.refresh, clock.monotonic_ms()
        if not refresh.is_due(start_ms):
            return 0
        limit = TimeLimit(
            limit.start_ms + limit.spent_ms, limit.silence_ms // 2, (start_ms + limit.end_ms) // 2
        )
        borrowed: Borrowed = []
        silences_ms: list[int] = []
        try:
            if not self._lock.try_acquire(borrowed) and refresh.unresponsive:
                due_ms = limit.deadline_ms(start_ms)
                self._lock.acquire(borrowed, due_ms, lambda: not refresh.unresponsive)
                silences_ms.append(
                    Silence().count_wait(start_ms, due_ms, clock.monotonic_ms(), limit.silence_ms)
                )
            if borrowed and refresh.is_due(clock.monotonic_ms()):
                with contextlib.suppress(DeadlineExceededError):  # a local timeout leaves the refresh due
                    self.fetch(limit, silences_ms)
        except NoNodeReachableError, ClosedError:
            refresh.finish(succeeded=False, now_ms=clock.monotonic_ms())
        finally:
            self._lock.discard(borrowed)
        return sum(silences_ms)

    def fetch(self, limit: TimeLimit, silences_ms: list[int]) -> None:
        """Fetch the table now, and append the time that each silent node has cost to ``silences_ms``.

        Raises the same errors as :meth:`load`.
        """
        router = self._router
        steps = router.refresh_steps()
        address = next(steps)
        while True:
            remaining = limit.after_silence(sum(silences_ms))
            trip = self._query(address, remaining.for_step(router.query_deadline_ms(0, remaining.silence_ms)))
            if isinstance(trip.error, ClosedError):
                raise trip.error
            if trip.error is not None:
                silences_ms.append(trip.error._silent_ms)
            try:
                address = steps.send(trip.error or trip.replies[0])
            except StopIteration:
                break
        router.refresh.finish(succeeded=True, now_ms=clock.monotonic_ms())
        self._transport.retain(router.known_addresses())

    def _query(self, address: Address, limit: TimeLimit) -> RoundTrip:
        trip, pool = RoundTrip(address, CLUSTER_SLOTS, b"\1", []), self._transport.pool_of(address)
        with contextlib.ExitStack() as stack:
            if not pool.has_free():  # its commands may be stuck on a node that the new table replaces
                pool = self._transport.new_pool(address)
                stack.callback(pool.close)
            run_round_trips([trip], lambda _: pool, clock.monotonic_ms(), limit)
        return trip

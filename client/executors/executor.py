"""Command execution for the blocking client: picks connections, loads the slot table and runs batches."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from pycluster.client.address import Address
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.entries import PoolEntries
from pycluster.client.connections.pool import Borrowed, ConnectionPool
from pycluster.client.connections.wakeup import Wakeup
from pycluster.client.errors import (
    ClosedError,
    ClusterError,
    DeadlineExceededError,
    NoNodeReachableError,
    ResponseError,
)
from pycluster.client.executors.exchange import RoundTrip, run_round_trips
from pycluster.client.executors.scatter import scatter_gather
from pycluster.client.forks import IS_CURRENT, check_fork, track_forks
from pycluster.client.options import ClientOptions
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.blocking_commands import blocking_rounds
from pycluster.client.protocol.command_table import WRITE, Access
from pycluster.client.protocol.request import Part, Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.batch import Batch
from pycluster.client.routing.batch_items import Attempt
from pycluster.client.routing.redirects import attempt_deadline_ms
from pycluster.client.routing.router import CLUSTER_SLOTS, Router
from pycluster.runtime import clock


class Executor:
    """Executes requests: a single command directly, several as a :class:`Batch`. Thread-safe.

    A signal handler may raise an exception at any point. See :mod:`~pycluster.client.connections.entries`.

    Attributes:
        options: The client's settings.
        router: The slot table, the command table and node selection.
    """

    def __init__(self, seeds: tuple[Address, ...], options: ClientOptions) -> None:
        self.options = options
        self.router = Router(seeds, options, clock.new_rng())
        self._pools: dict[Address, ConnectionPool] = {}
        self._closed = False
        self._closing = Wakeup()
        self._reset_refresh_lock()
        track_forks(self)

    def _reset_refresh_lock(self) -> None:
        # This one-entry pool acts as a lock: only the thread that holds the entry fetches the slot table.
        self._refresh_done = Wakeup()
        self._refresh_lock: PoolEntries[Connection] = PoolEntries(1, self._refresh_done.set)

    def reset_after_fork(self) -> None:
        """Drop the connections in a forked child. The parent still uses them, and their threads are gone."""
        for pool in self._pools.values():
            pool.abandon()
        self._pools = {}
        self.router.rng.seed()
        self._closing = Wakeup()
        self._reset_refresh_lock()

    def close(self) -> None:
        """Close all connections. In-flight commands of other threads still complete."""
        check_fork()
        self._closed = True
        self._closing.set()
        for address in list(self._pools):
            if pool := self._pools.pop(address, None):
                pool.close()

    def reopen(self) -> None:
        """Accept commands again after :meth:`close`."""
        if self._closed:
            self._closing = Wakeup()
            self._closed = False

    def call(self, request: Request[Any], timeout_ms: int, retries_max: int | None = None) -> Any:
        """Execute one command and return its reply, or raise its final error.

        Args:
            request: The command.
            timeout_ms: The total time allowed for the command.
            retries_max: The maximum number of retries, or None for the client's default.
        """
        if not IS_CURRENT[0]:
            check_fork()
        payload = accelerator.pack_command(request.args)
        now_ms = clock.monotonic_ms()
        deadline_ms = attempt_end_ms = now_ms + timeout_ms
        router, tokens, session = self.router, self.options.tokens, None
        if not router.slots.loaded:
            self.ensure_slots_loaded(deadline_ms)
        if ((request.access is WRITE or request.use_token) and request.needs_token()) or (
            tokens.covers_overwrites and request.is_overwrite()
        ):
            if request.block_ms > tokens.block_ms_max and tokens.is_usable():
                return self._call_in_rounds(request, timeout_ms, retries_max)
            if (session := tokens.acquire()) is not None:
                payload = session.wrap(payload, session.acknowledged)
                attempt_end_ms = attempt_deadline_ms(
                    now_ms, deadline_ms, block_ms=request.block_ms, payload_bytes=len(payload)
                )
        try:
            address = router.address_for_request(request)
            error: Exception | None = None
            if address is not None and address not in router.refresh.unresponsive:
                try:
                    reply = self._round_trip(address, payload, request.binary, now_ms, attempt_end_ms)
                    if not isinstance(reply, ResponseError):
                        return reply
                    error = reply
                except ClusterError as exc:
                    error = exc
            return self._retry(
                Attempt(request, session, error, address), timeout_ms, deadline_ms, retries_max
            )
        finally:
            if session is not None:
                tokens.release(session)

    def call_each(
        self, requests: Sequence[Request[Any]], timeout_ms: int, retries_max: int | None = None
    ) -> list[Any]:
        """Execute a few retryable commands in any order and return their replies, including errors.

        All commands are sent before the first reply is read, which is cheaper than a batch.
        """
        check_fork()
        now_ms = clock.monotonic_ms()
        deadline_ms = now_ms + timeout_ms
        replies, failed = scatter_gather(requests, self.router, self._pools, now_ms, deadline_ms)
        for position, (error, address) in failed.items():
            try:
                if error is None:
                    remaining_ms = max(1, deadline_ms - clock.monotonic_ms())
                    replies[position] = Executor.call(self, requests[position], remaining_ms, retries_max)
                else:
                    attempt = Attempt(requests[position], None, error, address)
                    replies[position] = self._retry(attempt, timeout_ms, deadline_ms, retries_max)
            except ClusterError as exc:
                replies[position] = exc
        return replies

    def _call_in_rounds(self, request: Request[Any], timeout_ms: int, retries_max: int | None) -> Any:
        """Execute a command that may block for longer than a token session lives."""
        for one_round, round_timeout_ms in blocking_rounds(
            request, timeout_ms, self.options.tokens.block_ms_max, clock.monotonic_ms
        ):
            reply = Executor.call(self, one_round, round_timeout_ms, retries_max)
            if reply is not None:
                return reply
        return None

    def resume(self, attempt: Attempt, timeout_ms: int) -> Any:
        """Retry a command that was first sent on an exclusive connection. Returns its reply or its error."""
        try:
            return self._retry(attempt, timeout_ms, clock.monotonic_ms() + timeout_ms)
        except ClusterError as exc:
            return exc

    def _retry(
        self, attempt: Attempt, timeout_ms: int, deadline_ms: int, retries_max: int | None = None
    ) -> Any:
        """Retry a command as a one-item batch. Redirects are too rare to justify a batch for every call."""
        batch = Batch(self.router, deadline_ms, retries_max)
        item = batch.add_attempted(attempt, timeout_ms=timeout_ms, now_ms=clock.monotonic_ms())
        self.run_batch(batch)
        if isinstance(item.reply, Exception):
            raise item.reply
        return item.reply

    def execute_parts(self, parts: Sequence[Part], timeout_ms: int) -> list[Any]:
        """Execute several commands and return their replies, including errors."""
        batch = self.new_batch(timeout_ms)
        replies = batch.add_operation(parts)
        self.run_batch(batch)
        return replies()

    def new_batch(self, timeout_ms: int) -> Batch:
        """Create an empty batch, start its timeout and ensure the slot table is loaded. Raises
        ClosedError.
        """
        if self._closed:
            raise ClosedError("the client is closed")
        deadline_ms = clock.monotonic_ms() + timeout_ms
        self.ensure_slots_loaded(deadline_ms)
        return Batch(self.router, deadline_ms)

    def run_pipeline(self, batch: Batch) -> None:
        """Run a pipeline's batch to completion."""
        self.run_batch(batch)

    def observe_transaction(self) -> AbstractContextManager[Any]:
        """Return a telemetry context that spans all attempts of a transaction."""
        return nullcontext()

    def observe_commands(
        self, commands: Sequence[Sequence[Argument]]
    ) -> AbstractContextManager[list[Exception]]:
        """Return a telemetry context for commands on an exclusive connection. Append error replies to the
        list that the context yields.
        """
        return nullcontext([])

    def run_batch(self, batch: Batch) -> None:
        """Run a batch to completion, including redirects and retries."""
        try:
            self._run_rounds(batch)
        finally:
            batch.close()

    def _run_rounds(self, batch: Batch) -> None:
        while batch.has_pending():
            self.refresh_slots_if_due(batch.deadline_ms)
            wait_ms = batch.ms_until_next_due(clock.monotonic_ms())
            if wait_ms and self._closing.wait(wait_ms / 1_000):
                if not self._closed:
                    continue  # a spurious wakeup, left by an interrupted wait
                self._closing.set()  # wake the next waiting thread
                batch.skip_backoff()  # each command then fails with ClosedError
            now_ms = clock.monotonic_ms()
            shares = batch.node_batches(now_ms)
            trips, deadline_ms = list(map(RoundTrip, shares)), batch.round_deadline_ms(shares, now_ms)
            try:
                for trip in trips:
                    self._connect(trip, deadline_ms)
                run_round_trips(trips, deadline_ms=deadline_ms)
                for trip in trips:
                    trip.release()
            finally:
                for trip in trips:
                    trip.abort()
            now_ms = clock.monotonic_ms()
            for trip in trips:
                batch.handle_replies(trip.share, trip.replies, trip.error, now_ms=now_ms)

    def _connect(self, trip: RoundTrip, deadline_ms: int) -> None:
        try:
            trip.pool = self.pool_of(trip.share.address)
            trip.connection = trip.pool.acquire(
                trip.borrowed, now_ms=clock.monotonic_ms(), deadline_ms=deadline_ms
            )
        except ClusterError as exc:
            trip.error = exc

    def _round_trip(
        self, address: Address, payload: bytes, binary: bool, now_ms: int, deadline_ms: int
    ) -> Any:
        """Send one command on a pooled connection and return its reply."""
        pool = self._pools.get(address) or self.pool_of(address)
        borrowed: Borrowed = []
        try:
            connection = pool.acquire(borrowed, now_ms=now_ms, deadline_ms=deadline_ms)
            reply = connection.call(payload, binary=binary, now_ms=now_ms, deadline_ms=deadline_ms)
            pool.release(borrowed)
        except ClusterError:
            if borrowed:
                # The idle connections have probably failed too, and each would waste one attempt of a later
                # command.
                pool.drop_idle()
            raise
        finally:
            if borrowed:
                pool.discard(borrowed)
        return reply

    def open(
        self, key: Argument | None, node: tuple[str, int] | None, options: ClientOptions | None = None
    ) -> Connection:
        """Open a connection outside the pools. Raises the same errors as :meth:`Connection.open`."""
        deadline_ms = clock.monotonic_ms() + 2 * self.options.connect_timeout_ms
        return Connection.open(
            self.router.node_for(key, node), options or self.options, deadline_ms=deadline_ms
        )

    def pool_of(self, address: Address) -> ConnectionPool:
        """Return the node's connection pool. Raises ClosedError."""
        check_fork()
        pool = self._pools.get(address)
        if pool is None:
            pool = self._pools.setdefault(address, ConnectionPool(address, self.options))
        if self._closed:  # after a concurrent close(), nothing else would close this pool
            self._pools.pop(address, None)
            pool.close()
            raise ClosedError("the client is closed")
        return pool

    def current_router(self) -> Router:
        """Return the router, loading the slot table first. Raises the same errors as
        :meth:`ensure_slots_loaded`.
        """
        self.ensure_slots_loaded()
        return self.router

    def ensure_slots_loaded(self, deadline_ms: int | None = None) -> None:
        """Load the slot table if it is not loaded yet. The deadline defaults to the command timeout.

        Raises:
            NoNodeReachableError, DeadlineExceededError: the slot table could not be loaded.
        """
        check_fork()
        if not self.router.slots.loaded:
            self._fetch_initial_slots(
                clock.monotonic_ms() + self.options.timeout_ms if deadline_ms is None else deadline_ms
            )

    def _fetch_initial_slots(self, deadline_ms: int) -> None:
        """Fetch the initial slot table. One thread fetches it while the remaining threads wait."""
        if self._closed:
            raise ClosedError("the client is closed")
        borrowed: Borrowed = []
        try:
            while not self._refresh_lock.try_acquire(borrowed):
                if not self._refresh_done.wait((deadline_ms - clock.monotonic_ms()) / 1_000):
                    raise DeadlineExceededError("the slot table", None, maybe_executed=False)
            if not self.router.slots.loaded:
                self._fetch_slots(deadline_ms)
        except NoNodeReachableError:
            self.router.refresh.finish(succeeded=False, now_ms=clock.monotonic_ms())
            raise
        finally:
            self._refresh_lock.discard(borrowed)

    def reload_slots(self) -> None:
        """Fetch the slot table now. Raises NoNodeReachableError or ClosedError."""
        check_fork()
        self._fetch_slots(clock.monotonic_ms() + self.options.timeout_ms)

    def refresh_slots_within(self, timeout_ms: int) -> None:
        """Like :meth:`refresh_slots_if_due`, with a timeout instead of a deadline."""
        self.refresh_slots_if_due(clock.monotonic_ms() + timeout_ms)

    def refresh_slots_if_due(self, deadline_ms: int) -> None:
        """Refresh the slot table if a refresh is due. Failures are not raised."""
        check_fork()
        if self.router.refresh.is_due(clock.monotonic_ms()):
            self._refresh_slots(deadline_ms)

    def _refresh_slots(self, deadline_ms: int) -> None:
        """Refresh the slot table, using at most half of the remaining time. Failures are not raised.

        If another thread is already refreshing, wait for it only if a node is known to be unresponsive.
        """
        start_ms = clock.monotonic_ms()
        deadline_ms = start_ms + (deadline_ms - start_ms) // 2
        borrowed: Borrowed = []
        try:
            while not self._refresh_lock.try_acquire(borrowed):
                remaining_ms = deadline_ms - clock.monotonic_ms()
                if not self.router.refresh.unresponsive or not self._refresh_done.wait(remaining_ms / 1_000):
                    return
            if self.router.refresh.is_due(clock.monotonic_ms()):
                self._fetch_slots(deadline_ms)
        except (NoNodeReachableError, ClosedError):
            self.router.refresh.finish(succeeded=False, now_ms=clock.monotonic_ms())
        finally:
            self._refresh_lock.discard(borrowed)

    def _fetch_slots(self, deadline_ms: int) -> None:
        steps = self.router.refresh_steps()
        address = next(steps)
        while True:
            start_ms = clock.monotonic_ms()
            until_ms = min(deadline_ms, start_ms + self.options.connect_timeout_ms)
            reply: Any
            try:
                reply = self._round_trip(address, CLUSTER_SLOTS, True, start_ms, until_ms)
            except ClosedError:
                raise
            except ClusterError as exc:
                reply = exc
            try:
                address = steps.send(reply)
            except StopIteration:
                break
        self.router.refresh.finish(succeeded=True, now_ms=clock.monotonic_ms())
        self._close_stale_pools()

    def _close_stale_pools(self) -> None:
        """Close the pools of nodes that have left the cluster."""
        known = self.router.known_addresses()
        for address in list(self._pools):
            if address not in known and (pool := self._pools.pop(address, None)):
                pool.close()

    def request_for(
        self, args: tuple[Argument, ...], *, access: Access | None = None, binary: bool = False
    ) -> Request[Any]:
        """Build a request from a command's args. An unknown command is looked up on a server.

        Raises:
            UnsupportedCommandError: the command would change the state of a pooled connection.
        """
        request = self.router.request_for(args, access=access, binary=binary)
        if request is not None:
            return request
        steps = self.router.discover_request(args, access=access, binary=binary)
        query = next(steps)
        while True:
            reply: Any
            try:
                reply = self.call(query, self.options.timeout_ms)
            except ResponseError as exc:
                reply = exc
            try:
                query = steps.send(reply)
            except StopIteration as stop:
                resolved: Request[Any] = stop.value
                return resolved

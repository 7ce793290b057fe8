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
from pycluster.client.executors.transport import Transport
from pycluster.client.forks import IS_CURRENT, check_fork, track_forks
from pycluster.client.options import ClientOptions
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.blocking_commands import blocking_rounds
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Part, Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.batch import Batch
from pycluster.client.routing.batch_items import Attempt
from pycluster.client.routing.batch_tokens import fan_out_deadline_ms
from pycluster.client.routing.redirects import attempt_deadline_ms
from pycluster.client.routing.router import CLUSTER_SLOTS, Router
from pycluster.runtime import clock


class Executor:
    """Executes requests: a first attempt by :class:`Transport`, retries by :class:`Batch`. Thread-safe.

    A signal handler may raise an exception at any point. See :mod:`~pycluster.client.connections.entries`.

    Attributes:
        options: The client's settings.
        router: The slot table, the command table and node selection.
    """

    def __init__(self, seeds: tuple[Address, ...], options: ClientOptions) -> None:
        self.options = options
        self.router = Router(seeds, options, clock.new_rng())
        self._transport = Transport(self.router)
        self._first_attempt = accelerator.accelerate_transport(self._transport)
        self._closing = Wakeup()
        self._reset_refresh_lock()
        track_forks(self)

    def _reset_refresh_lock(self) -> None:
        # This one-entry pool acts as a lock: only the thread that holds the entry fetches the slot table.
        self._refresh_done = Wakeup()
        self._refresh_lock: PoolEntries[Connection] = PoolEntries(1, self._refresh_done.set)

    def reset_after_fork(self) -> None:
        """Drop the connections in a forked child. The parent still uses them, and their threads are gone."""
        for pool in self._transport.pools.values():
            pool.abandon()
        self._transport.pools.clear()
        self.router.rng.seed()
        self._closing = Wakeup()
        self._reset_refresh_lock()

    def close(self) -> None:
        """Close all connections. In-flight commands of other threads still complete."""
        check_fork()
        self._transport.closed = True
        self._closing.set()
        self._transport.retain(())

    def reopen(self) -> None:
        """Accept commands again after :meth:`close`."""
        if self._transport.closed:
            self._closing = Wakeup()
            self._transport.closed = False

    def call(self, request: Request[Any], timeout_ms: int, retries_max: int | None = None) -> Any:
        """Execute one command and return its reply, or raise its final error.

        Args:
            request: The command.
            timeout_ms: The total time allowed for the command.
            retries_max: The retry limit of a fail-fast command (see ``RetryBudget``), or None.
        """
        if not IS_CURRENT[0]:
            check_fork()
        now_ms = clock.monotonic_ns() // 1_000_000
        deadline_ms = attempt_end_ms = now_ms + timeout_ms
        tokens, session, payload = self.options.tokens, None, None
        if not self.router.slots.loaded:
            payload = accelerator.pack_command(request.args)  # report an invalid argument before connecting
            self.ensure_slots_loaded(deadline_ms)
        if request.needs_token(tokens.covers_overwrites):
            if request.block_ms > tokens.block_ms_max and tokens.is_usable():
                return self._call_in_rounds(request, timeout_ms, retries_max)
            payload = accelerator.pack_command(request.args)
            if (session := tokens.acquire()) is not None:
                payload = session.wrap(payload, session.acknowledged)
                attempt_end_ms = attempt_deadline_ms(
                    now_ms, deadline_ms, block_ms=request.block_ms, payload_bytes=len(payload)
                )
        try:
            reply = self._first_attempt.send(request, payload, now_ms, attempt_end_ms)
            if type(reply) is not Attempt:
                return reply
            reply.session = session
            return self._retry(reply, timeout_ms, deadline_ms, retries_max)
        finally:
            if session is not None:
                tokens.release(session)

    def call_chunk(
        self, requests: Sequence[Request[Any]], timeout_ms: int, retries_max: int | None = None
    ) -> list[Any]:
        """Like :meth:`call`, for as many requests as fit into a chunk. Returns their results or errors.

        Raises the same errors as :meth:`ensure_slots_loaded`.
        """
        now_ms = clock.monotonic_ns() // 1_000_000
        deadline_ms = now_ms + timeout_ms
        if not (IS_CURRENT[0] and self.router.slots.loaded):
            self.ensure_slots_loaded(deadline_ms)
        outcome = self._first_attempt.send_chunk(requests, now_ms, deadline_ms)
        if isinstance(outcome, list):
            return outcome
        fan_out, session, failed = outcome
        try:
            batch = Batch(self.router, deadline_ms, retries_max)
            collect_replies = batch.add_fan_out(fan_out)
            batch.handle_first_attempt(session, failed, now_ms=clock.monotonic_ms())
            self.run_batch(batch)
            collect_replies()
            return fan_out.results()
        finally:
            if session is not None:
                self.options.tokens.release(session)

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
        with self.observe(parts[0].request.args) if parts else nullcontext([]) as errors:
            batch = self.new_batch(timeout_ms)
            replies = batch.add_operation(parts)
            self.run_batch(batch)
            errors += batch.errors
            return replies()

    def new_batch(self, timeout_ms: int) -> Batch:
        """Create an empty batch, start its timeout and ensure the slot table is loaded. Raises
        ClosedError.
        """
        if self._transport.closed:
            raise ClosedError("the client is closed")
        deadline_ms = clock.monotonic_ms() + timeout_ms
        self.ensure_slots_loaded(deadline_ms)
        return Batch(self.router, deadline_ms)

    def run_pipeline(self, batch: Batch) -> None:
        """Run a pipeline's batch to completion."""
        with self.observe(("PIPELINE",), len(batch)) as errors:
            self.run_batch(batch)
            errors += batch.errors

    def observe(self, args: Sequence[Argument], batch_size: int = 1) -> AbstractContextManager[list[Any]]:
        """Return a telemetry context for a command. Append its error replies to the yielded list."""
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
                if not self._transport.closed:
                    continue  # a spurious wakeup, left by an interrupted wait
                self._closing.set()  # wake the next waiting thread
                batch.skip_backoff()  # each command then fails with ClosedError
            now_ms = clock.monotonic_ms()
            if (fan_out := batch.fan_out) is not None:
                session = batch.start()
                end_ms = fan_out_deadline_ms(fan_out, now_ms, batch.deadline_ms)
                failed = self._first_attempt.send_all(fan_out, now_ms, end_ms)
                batch.handle_first_attempt(session, failed, now_ms=clock.monotonic_ms())
                continue
            shares = batch.node_batches(now_ms)
            trips = [
                RoundTrip(one.address, b"".join(one.payloads), one.binary_reply_flags(), []) for one in shares
            ]
            latest_ms = 0 if batch.retries_max is None else now_ms + self.options.timeout_ms
            run_round_trips(trips, self.pool_of, now_ms, batch.round_deadline_ms(shares, now_ms), latest_ms)
            now_ms = clock.monotonic_ms()
            for share, trip in zip(shares, trips, strict=True):
                batch.handle_replies(share, trip.replies, trip.error, now_ms=now_ms)

    def open(
        self, key: Argument | None, node: tuple[str, int] | None, options: ClientOptions | None = None
    ) -> Connection:
        """Open a connection outside the pools. Raises the same errors as :meth:`Connection.open`."""
        deadline_ms = clock.monotonic_ms() + self.options.open_timeout_ms
        return Connection.open(
            self.router.node_for(key, node), options or self.options, deadline_ms=deadline_ms
        )

    def pool_of(self, address: Address) -> ConnectionPool:
        """Return the node's connection pool. Raises ClosedError."""
        return self._transport.pool_of(address)

    def current_router(self) -> Router:
        """Return the router, loading the slot table first. Raises the same errors as
        :meth:`ensure_slots_loaded`.
        """
        self.ensure_slots_loaded()
        return self.router

    def ensure_slots_loaded(self, deadline_ms: int | None = None) -> None:
        """Load the slot table if it is not loaded yet. The deadline defaults to ``open_timeout_ms``.

        Raises:
            NoNodeReachableError, DeadlineExceededError: the slot table could not be loaded.
        """
        check_fork()
        if self.router.slots.loaded:
            return
        if deadline_ms is None:
            deadline_ms = clock.monotonic_ms() + self.options.open_timeout_ms
        if self._transport.closed:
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
        except DeadlineExceededError:
            return  # a local timeout leaves the refresh pending
        except (NoNodeReachableError, ClosedError):
            self.router.refresh.finish(succeeded=False, now_ms=clock.monotonic_ms())
        finally:
            self._refresh_lock.discard(borrowed)

    def _fetch_slots(self, deadline_ms: int) -> None:
        steps = self.router.refresh_steps()
        address = next(steps)
        while True:
            start_ms = clock.monotonic_ms()
            until_ms = self.router.query_deadline_ms(start_ms, deadline_ms)
            trip = RoundTrip(address, CLUSTER_SLOTS, b"\1", [])
            run_round_trips([trip], self.pool_of, start_ms, until_ms)
            if isinstance(trip.error, ClosedError):
                raise trip.error
            try:
                address = steps.send(trip.error or trip.replies[0])
            except StopIteration:
                break
        self.router.refresh.finish(succeeded=True, now_ms=clock.monotonic_ms())
        self._transport.retain(self.router.known_addresses())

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

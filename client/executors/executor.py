"""Command execution for the blocking client: picks connections, loads the slot table and runs batches."""

import time
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any

from pycluster.client.address import Address
from pycluster.client.connections.connection import Connection
from pycluster.client.connections.pool import ConnectionPool
from pycluster.client.errors import (
    ClosedError,
    ClusterError,
    ResponseError,
)
from pycluster.client.executors.exchange import RoundTrip, run_round_trips
from pycluster.client.executors.slot_loader import SlotLoader
from pycluster.client.executors.transport import Transport
from pycluster.client.forks import IS_CURRENT, check_fork, track_forks
from pycluster.client.options import ClientOptions
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.blocking_commands import blocking_rounds
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.request import Part, Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.batch import Batch
from pycluster.client.routing.batch_items import Attempt
from pycluster.client.routing.router import Router
from pycluster.client.time_limit import TimeLimit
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
        self._slot_loader = SlotLoader(self._transport)
        track_forks(self)

    def reset_after_fork(self) -> None:
        """Drop the parent's connections, and choose other replicas and backoff delays than the parent."""
        self._transport.abandon()
        self.router.rng.seed()
        self._slot_loader = SlotLoader(self._transport)

    def close(self) -> None:
        """Close all connections. In-flight commands of other threads still complete."""
        check_fork()
        self._transport.closed = True
        self._transport.retain(())

    def reopen(self) -> None:
        """Accept commands again after :meth:`close`."""
        self._transport.closed = False

    def call(self, request: Request[Any], timeout_ms: int, retries_max: int | None = None) -> Any:
        """Execute one command and return its reply, or raise its final error.

        Args:
            request: The command.
            timeout_ms: The total time allowed for the command. For a fail-fast command it limits only the
                silence of nodes, and the client's timeout limits the total.
            retries_max: The retry limit of a fail-fast command (see ``RetryBudget``), or None.
        """
        if not IS_CURRENT[0]:
            check_fork()
        now_ms, budget = clock.monotonic_ns() // 1_000_000, (timeout_ms, retries_max)
        tokens, session, payload = self.options.tokens, None, None
        if not self.router.slots.loaded:
            accelerator.pack_command(request.args)  # report an invalid argument before connecting
            self._slot_loader.load(self._transport.limit_of(now_ms, budget, request.block_ms))
        if request.needs_token(tokens.covers_overwrites):
            if request.block_ms > tokens.block_ms_max and tokens.is_usable():
                return self._call_in_rounds(request, timeout_ms, retries_max)
            encoded = accelerator.pack_command(request.args)
            if (session := tokens.acquire()) is not None:
                payload = session.wrap(encoded, session.acknowledged)
        try:
            reply = self._first_attempt.send(request, payload, now_ms, budget)
            if type(reply) is not Attempt:
                return reply
            reply.session = session
            reply = self._retry(
                reply, self._transport.limit_of(now_ms, budget, request.block_ms), retries_max
            )
            if isinstance(reply, Exception):
                raise reply
            return reply
        finally:
            reply = None  # a cycle through the traceback would keep a dropped client's connections open
            if session is not None:
                tokens.release(session)

    def call_chunk(
        self, requests: Sequence[Request[Any]], timeout_ms: int, retries_max: int | None = None
    ) -> list[Any]:
        """Like :meth:`call`, for as many requests as fit into a chunk. Returns their results or errors.

        Raises the same errors as :meth:`ensure_slots_loaded`.
        """
        if not IS_CURRENT[0]:
            check_fork()
        now_ms, budget = clock.monotonic_ns() // 1_000_000, (timeout_ms, retries_max)
        if not self.router.slots.loaded:
            self._slot_loader.load(self._transport.limit_of(now_ms, budget))
        outcome = self._first_attempt.send_chunk(requests, now_ms, budget)
        if isinstance(outcome, list):
            return outcome
        fan_out, session, failed = outcome
        try:
            if failed:
                batch = Batch(self.router, now_ms + timeout_ms, retries_max)
                limit = self._transport.limit_of(now_ms, budget)
                collect_replies, now_ms = batch.add_fan_out(fan_out), clock.monotonic_ms()
                limit = _charge(batch, limit, _silence_of(one.error for one in failed))
                batch.handle_first_attempt(session, failed, now_ms=now_ms)
                self.run_batch(batch, limit)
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
        return self._retry(attempt, TimeLimit.within(timeout_ms))

    def _retry(self, attempt: Attempt, limit: TimeLimit, retries_max: int | None = None) -> Any:
        """Retry a command as a one-item batch, and return its reply or its final error."""
        batch, start_ms = Batch(self.router, limit.deadline_ms(limit.start_ms), retries_max), limit.start_ms
        now_ms = clock.monotonic_ms()
        limit = _charge(batch, limit, _silence_of([attempt.error]))
        item = batch.add_attempted(attempt, timeout_ms=batch.deadline_ms - start_ms, now_ms=now_ms)
        self.run_batch(batch, limit)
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

    def run_batch(self, batch: Batch, limit: TimeLimit | None = None) -> None:
        """Run a batch to completion, including redirects and retries. ``limit`` defaults to its deadline."""
        try:
            limit = limit or TimeLimit.until(batch.deadline_ms)
            while batch.has_pending():
                if self.router.refresh.is_due(clock.monotonic_ms()):
                    limit = _charge(batch, limit, self._slot_loader.refresh_if_due(limit))
                if batch.fan_out is not None:
                    limit = self._send_fan_out(batch, batch.fan_out, limit)
                    continue
                if wait_ms := batch.ms_until_next_due(clock.monotonic_ms()):
                    time.sleep(wait_ms / 1_000)
                limit = self._run_round(batch, _charge(batch, limit, wait_ms))
        finally:
            batch.close()

    def _send_fan_out(self, batch: Batch, fan_out: FanOut, limit: TimeLimit) -> TimeLimit:
        """Make the first attempt of a batch's simple commands, and return the remaining limit."""
        session, now_ms = batch.start(), clock.monotonic_ms()
        if failed := self._first_attempt.send_all(fan_out, now_ms, (max(1, limit.end_ms - now_ms), None)):
            limit = _charge(batch, limit, _silence_of(one.error for one in failed))
        batch.handle_first_attempt(session, failed, now_ms=clock.monotonic_ms())
        return limit

    def _run_round(self, batch: Batch, limit: TimeLimit) -> TimeLimit:
        """Send the commands that are due, and return the remaining limit."""
        now_ms = clock.monotonic_ms()
        shares = batch.node_batches(now_ms)
        trips = [
            RoundTrip(one.address, b"".join(one.payloads), one.binary_reply_flags(), []) for one in shares
        ]
        silence_ms = (deadline_ms := batch.round_deadline_ms(shares, now_ms)) - now_ms
        if deadline_ms == batch.deadline_ms:  # no retry could follow, so the nodes get the entire limit
            silence_ms = max(silence_ms, limit.silence_ms)
        pool_of = partial(self._transport.pool_of, is_blocking=batch.is_blocking())
        run_round_trips(trips, pool_of, now_ms, limit.for_step(silence_ms, batch.block_ms(now_ms)))
        now_ms = clock.monotonic_ms()
        limit = _charge(batch, limit, _silence_of(trip.error for trip in trips))
        for share, trip in zip(shares, trips, strict=True):
            batch.handle_replies(share, trip.replies, trip.error, now_ms=now_ms)
        return limit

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
        if not self.router.slots.loaded:
            end_ms = deadline_ms or clock.monotonic_ms() + self.options.open_timeout_ms
            self._slot_loader.load(TimeLimit.until(end_ms))

    def reload_slots(self) -> None:
        """Fetch the slot table now. Raises the same errors as :meth:`ensure_slots_loaded`, or ClosedError."""
        check_fork()
        self._slot_loader.fetch(TimeLimit.within(self.options.timeout_ms), [])

    def refresh_slots_within(self, timeout_ms: int) -> None:
        """Refresh the slot table if a refresh is due. Failures are not raised."""
        check_fork()
        self._slot_loader.refresh_if_due(TimeLimit.within(timeout_ms))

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


def _charge(batch: Batch, limit: TimeLimit, silent_ms: int) -> TimeLimit:
    """Deduct silence or backoff from a limit, and postpone the batch's deadline by all other delays."""
    limit = limit.after_silence(silent_ms)
    batch.deadline_ms = max(batch.deadline_ms, limit.deadline_ms(clock.monotonic_ms()))
    return limit


def _silence_of(errors: Iterable[Exception | None]) -> int:
    """Return the longest silence that has caused any of the errors of one round."""
    return max([error._silent_ms for error in errors if isinstance(error, ClusterError)], default=0)

"""Command execution for the async client: picks connections, loads the slot table and runs batches."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any, Final

import anyio

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_pool import AsyncConnectionPool
from pycluster.client.connections.event_loop import (
    import_anyio_backends,
    make_loop_check,
    now_ms,
    running_loop,
    unbound_loop_check,
)
from pycluster.client.connections.multiplexer import PAYLOAD_BYTES_MAX, Call, Multiplexer
from pycluster.client.errors import (
    ClosedError,
    ClusterError,
    DeadlineExceededError,
    NoNodeReachableError,
    ResponseError,
    UsageError,
)
from pycluster.client.executors.async_connections import AsyncConnections
from pycluster.client.executors.async_exchange import AsyncRoundTrip, request_all, run_round_trips
from pycluster.client.forks import check_fork, track_forks
from pycluster.client.options import ClientOptions
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.blocking_commands import blocking_rounds
from pycluster.client.protocol.command_table import WRITE, Access
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.request import Part, Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.protocol.tokens import TokenSession
from pycluster.client.routing.batch import Batch
from pycluster.client.routing.batch_items import Attempt, NodeAttempt
from pycluster.client.routing.batch_tokens import add_tokens, fan_out_deadline_ms
from pycluster.client.routing.redirects import attempt_deadline_ms
from pycluster.client.routing.router import CLUSTER_SLOTS, Router
from pycluster.runtime import clock

SMALL_FAN_OUT_MAX: Final = 64
"""Up to this number, the commands of one call share the connections and system calls of single commands."""


class AsyncExecutor:
    """Executes requests: a first attempt, and then any retries as a :class:`Batch`.

    The executor is bound to the event loop that uses it. It resets its connections when used from a new event
    loop or in a forked child.

    Attributes:
        options: The client's settings.
        router: The slot table, the command table and node selection.
    """

    def __init__(self, seeds: tuple[Address, ...], options: ClientOptions) -> None:
        self.options = options
        self.router = Router(seeds, options, clock.new_rng())
        self.connections = AsyncConnections(options)
        self._refresh_lock: anyio.Lock | None = None  # created lazily, in the event loop that uses it
        self._loop: object = None
        self._is_current_loop = unbound_loop_check
        track_forks(self)
        import_anyio_backends()

    def reset_after_fork(self) -> None:
        """Drop the parent's connections, and choose other replicas and backoff delays than the parent."""
        self.unbind_from_loop()
        self.router.rng.seed()

    def unbind_from_loop(self) -> None:
        """Drop the connections of an event loop that no longer runs in this process."""
        self._loop, self._is_current_loop = None, unbound_loop_check
        self.connections.abandon()
        self._refresh_lock = None

    def _bind_to_loop(self) -> None:
        """Bind the executor to the running event loop, replacing the previous loop."""
        check_fork()
        loop = running_loop()
        if isinstance(self._loop, asyncio.AbstractEventLoop) and self._loop.is_running():
            raise UsageError("the client is in use in another event loop; create one client per event loop")
        import_anyio_backends()
        self.unbind_from_loop()
        self._loop, self._is_current_loop = loop, make_loop_check()

    def close(self) -> None:
        """Close all connections. In-flight commands of other tasks still complete."""
        check_fork()
        self.connections.close()

    def reopen(self) -> None:
        """Accept commands again after :meth:`close`, in any event loop."""
        if self.connections.closed:
            self.connections.closed = False
            if not self._is_current_loop():  # the previous event loop may still be running
                self._loop, self._is_current_loop = None, unbound_loop_check

    async def call(self, request: Request[Any], timeout_ms: int, retries_max: int | None = None) -> Any:
        """Execute one command and return its reply, or raise its final error.

        Args:
            request: The command.
            timeout_ms: The total time allowed for the command.
            retries_max: The retry limit of a fail-fast command (see ``RetryBudget``), or None.
        """
        payload = accelerator.pack_command(request.args)
        tokens, session = self.options.tokens, None
        if request.needs_token(tokens.covers_overwrites and self.router.slots.loaded):
            if not self.router.slots.loaded:  # the first handshake reveals whether the server supports tokens
                deadline_ms = now_ms() + timeout_ms
                await self.ensure_slots_loaded(deadline_ms)
                timeout_ms = max(1, deadline_ms - now_ms())
            if request.block_ms > tokens.block_ms_max and tokens.is_usable():
                return await self._call_in_rounds(request, timeout_ms, retries_max)
            if (session := tokens.acquire()) is not None:
                payload = session.wrap(payload, session.acknowledged)
        try:
            can_multiplex = timeout_ms == self.options.timeout_ms or retries_max is not None
            multiplexer = self._multiplexer_for(request, payload) if can_multiplex else None
            if multiplexer is None:
                return await self._call_slow_path(request, payload, session, timeout_ms, retries_max)
            repeatable = request.access is not WRITE or session is not None or self.options.retry_lost_writes
            call = Call(payload, request.binary, repeatable, 0 if retries_max is None else timeout_ms)
            error: Exception
            try:
                reply = await multiplexer.request(call)
                if not isinstance(reply, ResponseError):
                    return reply
                error = reply
            except ClusterError as exc:
                error = exc
                self._drop_connections(multiplexer.address)
            attempt = Attempt(request, session, error, multiplexer.address)
            return await self._retry(attempt, timeout_ms, call.sent_ms + timeout_ms, retries_max)
        finally:
            if session is not None:
                tokens.release(session)

    async def _call_in_rounds(self, request: Request[Any], timeout_ms: int, retries_max: int | None) -> Any:
        """Execute a command that may block for longer than a token session lives."""
        for one_round, round_timeout_ms in blocking_rounds(
            request, timeout_ms, self.options.tokens.block_ms_max, now_ms
        ):
            reply = await AsyncExecutor.call(self, one_round, round_timeout_ms, retries_max)
            if reply is not None:
                return reply
        return None

    async def resume(self, attempt: Attempt, timeout_ms: int) -> Any:
        """Retry a command that was first sent on an exclusive connection. Returns its reply or its error."""
        try:
            return await self._retry(attempt, timeout_ms, now_ms() + timeout_ms)
        except ClusterError as exc:
            return exc

    async def _retry(
        self, attempt: Attempt, timeout_ms: int, deadline_ms: int, retries_max: int | None = None
    ) -> Any:
        """Retry a command as a one-item batch. Redirects are too rare to justify a batch for every call."""
        batch = Batch(self.router, deadline_ms, retries_max)
        item = batch.add_attempted(attempt, timeout_ms=timeout_ms, now_ms=now_ms())
        await self.run_batch(batch)
        if isinstance(item.reply, Exception):
            raise item.reply
        return item.reply

    def _multiplexer_for(self, request: Request[Any], payload: bytes) -> Multiplexer | None:
        """Return a multiplexed connection that can send the command immediately, or None."""
        if request.block_ms or len(payload) > PAYLOAD_BYTES_MAX or not self._is_current_loop():
            return None
        router = self.router
        address = router.address_for_request(request)
        if address is None or address in router.refresh.unresponsive:
            return None
        return self.connections.multiplexers.get(address)

    async def _call_slow_path(
        self,
        request: Request[Any],
        payload: bytes,
        session: TokenSession | None,
        timeout_ms: int,
        retries_max: int | None,
    ) -> Any:
        """The slow path of :meth:`call`, which may need to load the slot table or open a connection."""
        if not self._is_current_loop():
            self._bind_to_loop()
        start_ms = now_ms()
        deadline_ms = start_ms + timeout_ms
        router = self.router
        if not router.slots.loaded:
            await self.ensure_slots_loaded(deadline_ms)
            tokens = self.options.tokens
            if tokens.covers_overwrites and tokens.is_usable() and request.is_overwrite():  # needs a token
                return await AsyncExecutor.call(self, request, max(1, deadline_ms - now_ms()), retries_max)
        address = router.address_for_request(request)
        error: Exception | None = None
        if address is not None and address not in router.refresh.unresponsive:
            try:
                can_multiplex = timeout_ms == self.options.timeout_ms or retries_max is not None
                if can_multiplex and not request.block_ms and len(payload) <= PAYLOAD_BYTES_MAX:
                    is_safe = request.access is not WRITE or session is not None
                    call = Call(payload, request.binary, is_safe or self.options.retry_lost_writes)
                    call.limit_ms = 0 if retries_max is None else timeout_ms
                    shared = self.connections.multiplexers
                    reply = await self.connections.request_multiplexed(shared, address, call, deadline_ms)
                else:
                    end_ms = deadline_ms
                    if session is not None:
                        end_ms = attempt_deadline_ms(
                            start_ms, deadline_ms, block_ms=request.block_ms, payload_bytes=len(payload)
                        )
                    reply = await self.connections.request_pooled(
                        address, payload, request.binary, start_ms, end_ms, fail_fast=retries_max is not None
                    )
                if not isinstance(reply, ResponseError):
                    return reply
                error = reply
            except ClusterError as exc:
                error = exc
                self._drop_connections(address)
        return await self._retry(
            Attempt(request, session, error, address), timeout_ms, deadline_ms, retries_max
        )

    async def call_chunk(
        self, requests: Sequence[Request[Any]], timeout_ms: int, retries_max: int | None = None
    ) -> list[Any]:
        """Like :meth:`call`, for as many requests as fit into a chunk. Returns their results or errors.

        Raises the same errors as :meth:`ensure_slots_loaded`.
        """
        if not (self._is_current_loop() and self.router.slots.loaded):
            deadline_ms = now_ms() + timeout_ms
            await self.ensure_slots_loaded(deadline_ms)
            timeout_ms = max(1, deadline_ms - now_ms())
        fan_out = FanOut.from_chunk(requests, self.options.decode_responses, self.router.reads_from_replicas)
        session = add_tokens(fan_out, self.options)
        try:
            failed, deadline_ms = await self._send_all(fan_out, timeout_ms, retries_max is not None)
            if not failed:
                return fan_out.results()
            batch = Batch(self.router, deadline_ms, retries_max)
            collect_replies = batch.add_fan_out(fan_out)
            batch.handle_first_attempt(session, failed, now_ms=now_ms())
            await self.run_batch(batch)
            collect_replies()
            return fan_out.results()
        finally:
            if session is not None:
                self.options.tokens.release(session)

    async def _send_all(
        self, fan_out: FanOut, timeout_ms: int, fail_fast: bool
    ) -> tuple[list[NodeAttempt], int]:
        """Make the first attempt of :meth:`call_chunk`. Returns its failures and the call's deadline."""
        connections, is_small = self.connections, len(fan_out.replies) <= SMALL_FAN_OUT_MAX
        shared = connections.multiplexers if is_small else connections.batch_multiplexers
        groups, failed, trips, multiplexers = self.router.group_by_node(fan_out), [], [], []
        for address, positions in groups.items():
            if address is None or address in self.router.refresh.unresponsive:
                failed.append(NodeAttempt(None, positions, [], None))
                continue
            payload, flags = fan_out.commands.join(positions), fan_out.binary_flags(positions)
            is_safe = partial(fan_out.is_retry_safe, positions)
            trips.append(
                trip := AsyncRoundTrip(address, payload, flags, is_safe, self.options.retry_lost_writes)
            )
            trip.limit_ms = timeout_ms if fail_fast else 0
            if trip.can_multiplex and (multiplexer := shared.get(address)) is not None:
                multiplexers.append(multiplexer)
        if trips and len(multiplexers) == len(trips):
            await request_all(trips, multiplexers)
            start_ms = trips[0].sent_ms  # `now_ms` would cost a system call
        else:
            start_ms = now_ms()
            end_ms = fan_out_deadline_ms(fan_out, start_ms, start_ms + timeout_ms)
            await run_round_trips(trips, connections, shared, deadline_ms=end_ms)
        for trip in trips:
            if trip.error is not None:
                self._drop_connections(trip.address)
            if not accelerator.store_results(fan_out.replies, groups[trip.address], trip.replies):
                failed.append(NodeAttempt(trip.address, groups[trip.address], trip.replies, trip.error))
        return failed, start_ms + timeout_ms

    def _drop_connections(self, address: Address) -> None:
        """Handle a failed connection: close the node's idle connections, which have probably failed too."""
        if self.connections.is_unresponsive(address):
            self.router.refresh.request(unresponsive=address)
        self.connections.drop_idle(address)

    async def execute_parts(self, parts: Sequence[Part], timeout_ms: int) -> list[Any]:
        """Execute several commands and return their replies, including errors."""
        with self.observe(parts[0].request.args) if parts else nullcontext([]) as errors:
            batch = await self.new_batch(timeout_ms)
            replies = batch.add_operation(parts)
            await self.run_batch(batch)
            errors += batch.errors
            return replies()

    async def new_batch(self, timeout_ms: int) -> Batch:
        """Create an empty batch, start its timeout and ensure the slot table is loaded. Raises
        ClosedError.
        """
        if self.connections.closed:
            raise ClosedError("the client is closed")
        if not self._is_current_loop():
            self._bind_to_loop()
        deadline_ms = now_ms() + timeout_ms
        await self.ensure_slots_loaded(deadline_ms)
        return Batch(self.router, deadline_ms)

    async def run_pipeline(self, batch: Batch) -> None:
        """Run a pipeline's batch to completion."""
        with self.observe(("PIPELINE",), len(batch)) as errors:
            await self.run_batch(batch)
            errors += batch.errors

    def observe(self, args: Sequence[Argument], batch_size: int = 1) -> AbstractContextManager[list[Any]]:
        """Return a telemetry context for a command. Append its error replies to the yielded list."""
        return nullcontext([])

    async def run_batch(self, batch: Batch) -> None:
        """Run a batch to completion, including redirects and retries."""
        try:
            await self._run_rounds(batch)
        finally:
            batch.close()

    async def _run_rounds(self, batch: Batch) -> None:
        while batch.has_pending():
            await self.refresh_slots_if_due(batch.deadline_ms)
            if batch.pending and (wait_ms := batch.ms_until_next_due(now_ms())):
                await anyio.sleep(wait_ms / 1_000)
            shares = batch.node_batches(now_ms())
            trips = [AsyncRoundTrip.for_share(share, self.options.retry_lost_writes) for share in shares]
            deadline_ms = batch.deadline_ms
            # A multiplexed connection detects an unresponsive node by itself.
            if (
                not all(trip.can_multiplex for trip in trips)
                or deadline_ms - now_ms() > self.options.timeout_ms
            ):
                deadline_ms = batch.round_deadline_ms(shares, now_ms())
            for trip in trips:
                trip.limit_ms = 0 if batch.retries_max is None else max(1, deadline_ms - now_ms())
            await run_round_trips(
                trips, self.connections, self.connections.batch_multiplexers, deadline_ms=deadline_ms
            )
            end_ms = now_ms()
            for share, trip in zip(shares, trips, strict=True):
                if trip.error is not None:
                    self._drop_connections(trip.address)
                batch.handle_replies(share, trip.replies, trip.error, now_ms=end_ms)

    async def open(
        self, key: Argument | None, node: tuple[str, int] | None, options: ClientOptions | None = None
    ) -> AsyncConnection:
        """Open a connection outside the pools. Raises the same errors as :meth:`AsyncConnection.open`."""
        return await AsyncConnection.open(self.router.node_for(key, node), options or self.options)

    def pool_of(self, address: Address) -> AsyncConnectionPool:
        """Return the node's pool of exclusive (not multiplexed) connections. Raises ClosedError."""
        check_fork()
        return self.connections.pool_of(address)

    def current_router(self) -> Router:
        """Return the router without loading the slot table, for callers that cannot await."""
        return self.router

    async def ensure_slots_loaded(self, deadline_ms: int | None = None) -> None:
        """Load the slot table if it is not loaded yet. The deadline defaults to ``open_timeout_ms``.

        Raises:
            NoNodeReachableError, DeadlineExceededError: the slot table could not be loaded.
        """
        if not self._is_current_loop():
            self._bind_to_loop()
        if self.router.slots.loaded:
            return
        if self.connections.closed:
            raise ClosedError("the client is closed")
        if self._refresh_lock is None:
            self._refresh_lock = anyio.Lock()
        if deadline_ms is None:
            deadline_ms = now_ms() + self.options.open_timeout_ms
        with anyio.CancelScope(deadline=deadline_ms / 1_000):
            async with self._refresh_lock:
                try:
                    if not self.router.slots.loaded:
                        await self._fetch_slots(deadline_ms)
                except NoNodeReachableError:
                    self.router.refresh.finish(succeeded=False, now_ms=now_ms())
                    raise
            return
        raise DeadlineExceededError("the slot table", None, maybe_executed=False)

    async def reload_slots(self) -> None:
        """Fetch the slot table now. Raises NoNodeReachableError or ClosedError."""
        check_fork()
        await self._fetch_slots(now_ms() + self.options.timeout_ms)

    async def refresh_slots_within(self, timeout_ms: int) -> None:
        """Like :meth:`refresh_slots_if_due`, for callers that do not use the event loop's clock."""
        await self.refresh_slots_if_due(now_ms() + timeout_ms)

    async def refresh_slots_if_due(self, deadline_ms: int) -> None:
        """Refresh the slot table if a refresh is due. Failures are not raised."""
        check_fork()
        if self.router.refresh.is_due(now_ms()):
            await self._refresh_slots(deadline_ms)

    async def _refresh_slots(self, deadline_ms: int) -> None:
        """Refresh the slot table, using at most half of the remaining time. Failures are not raised.

        If another task is already refreshing, wait for it only if a node is known to be unresponsive.
        """
        if self._refresh_lock is None:  # dropped by a fork or a change of event loop
            self._refresh_lock = anyio.Lock()
        refresh, lock = self.router.refresh, self._refresh_lock
        if lock.locked() and not refresh.unresponsive:
            return
        start_ms = now_ms()
        deadline_ms = start_ms + (deadline_ms - start_ms) // 2
        with anyio.CancelScope(deadline=deadline_ms / 1_000) as scope:
            async with lock:
                if not refresh.is_due(now_ms()):
                    return
                try:
                    await self._fetch_slots(deadline_ms)
                except DeadlineExceededError:
                    return  # a local timeout leaves the refresh pending
                except (NoNodeReachableError, ClosedError):
                    refresh.finish(succeeded=False, now_ms=now_ms())
                except anyio.get_cancelled_exc_class():
                    if scope.cancel_called:  # the refresh timed out
                        refresh.finish(succeeded=False, now_ms=now_ms())
                    raise

    async def _fetch_slots(self, deadline_ms: int) -> None:
        steps = self.router.refresh_steps()
        address = next(steps)
        while True:
            start_ms = now_ms()
            until_ms = self.router.query_deadline_ms(start_ms, deadline_ms)
            reply: Any
            try:
                reply = await self.connections.request_pooled(
                    address,
                    CLUSTER_SLOTS,
                    binary=True,
                    start_ms=start_ms,
                    deadline_ms=until_ms,
                    fail_fast=False,
                )
            except ClosedError:
                raise
            except ClusterError as exc:
                reply = exc
            try:
                address = steps.send(reply)
            except StopIteration:
                break
        self.router.refresh.finish(succeeded=True, now_ms=now_ms())
        self.connections.retain(self.router.known_addresses())

    async def request_for(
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
                reply = await self.call(query, self.options.timeout_ms)
            except ResponseError as exc:
                reply = exc
            try:
                query = steps.send(reply)
            except StopIteration as stop:
                resolved: Request[Any] = stop.value
                return resolved

"""Command execution for the async client: makes the first attempt, and runs batches."""

import weakref
from collections.abc import Awaitable, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Final

import anyio

from pycluster.client.address import Address
from pycluster.client.connections.async_calls import Call, PipelinedCall
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_pool import AsyncConnectionPool
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.multiplexer import PAYLOAD_BYTES_MAX
from pycluster.client.errors import ClosedError, ClusterError, ResponseError
from pycluster.client.executors.async_exchange import run_calls
from pycluster.client.executors.async_loops import ConnectionsByLoop
from pycluster.client.executors.async_slots import AsyncSlotLoader
from pycluster.client.options import ClientOptions
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.blocking_commands import blocking_rounds
from pycluster.client.protocol.command_table import WRITE, Access
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.request import PackedRead, Part, Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.batch import Batch
from pycluster.client.routing.batch_items import Attempt, NodeAttempt, NodeBatch
from pycluster.client.routing.batch_tokens import add_tokens, fan_out_deadline_ms
from pycluster.client.routing.redirects import attempt_deadline_ms
from pycluster.client.routing.router import Router
from pycluster.client.routing.small_chunks import plan_small_chunk
from pycluster.runtime.clock import monotonic_ms, monotonic_ns, new_rng

SMALL_FAN_OUT_MAX: Final = 64
"""Up to this number, the commands of one call share the connections and system calls of single commands."""

FAILED_ROUNDS_MIN: Final = 4
"""The time of a round that ends in errors counts against a fail-fast limit, but only up to this fraction.

A stalled event loop thus cannot turn one redirect into an outage, and a busy one still detects a real outage.
"""


class AsyncExecutor:
    """Executes requests: a first attempt, and then any retries as a :class:`Batch`.

    Any number of event loops may use the executor. Its connections are closed when it is garbage-collected.

    Attributes:
        options: The client's settings.
        router: The slot table, the command table and node selection.
    """

    def __init__(self, seeds: tuple[Address, ...], options: ClientOptions) -> None:
        self.options = options
        self.router = Router(seeds, options, new_rng())
        self._loops = ConnectionsByLoop(self.router)
        self._slots = AsyncSlotLoader(self.router, self._loops)
        weakref.finalize(self, self._loops.close, is_finalizer=True).atexit = False

    def close(self) -> None:
        """Close all connections. In-flight commands of other tasks still complete."""
        self._loops.close()

    def close_unused(self) -> None:
        """Close the connections of the event loops that have ended."""
        self._loops.close_unused()

    def reopen(self) -> None:
        """Accept commands again after :meth:`close`."""
        self._loops.closed = False

    async def call(self, request: Request[Any], timeout_ms: int, retries_max: int | None = None) -> Any:
        """Execute one command and return its reply, or raise its final error.

        Args:
            request: The command.
            timeout_ms: The total time allowed for the command. If it fails fast, only for a silent node.
            retries_max: The retry limit of a fail-fast command (see ``RetryBudget``), or None.
        """
        payload = accelerator.pack_command(request.args)
        options, router, connections = self.options, self.router, self._loops.current()
        start_ms, block_ms = monotonic_ns() // 1_000_000, request.block_ms
        end_ms = start_ms + (timeout_ms if retries_max is None else options.timeout_ms + block_ms)
        # A multiplexed connection gives up on a silent node after the client's timeout.
        shared = None if block_ms or timeout_ms > options.timeout_ms else connections.multiplexers
        if not router.slots.loaded:  # the first handshake also reveals whether the server supports tokens
            await self._slots.load(timer := CallTimer(start_ms, end_ms, timeout_ms))
            timeout_ms = timer.limit_ms
        tokens, session, limit_ms = options.tokens, None, timeout_ms
        if request.needs_token(tokens.covers_overwrites):
            if block_ms > tokens.block_ms_max and tokens.is_usable():
                return await self._call_in_rounds(request, timeout_ms, retries_max)
            if (session := tokens.acquire()) is not None:
                payload = session.wrap(payload, session.acknowledged)
                if shared is None or len(payload) > PAYLOAD_BYTES_MAX:  # else the connection retries early
                    limit_ms = attempt_deadline_ms(0, limit_ms, block_ms=block_ms, payload_bytes=len(payload))
        try:
            address, error, charged_ms = router.address_for_request(request), None, 0
            if address is not None and address not in router.refresh.unresponsive:
                repeatable = request.access is not WRITE or session is not None or options.retry_lost_writes
                call = Call(address, payload, request.binary, repeatable, start_ms, end_ms, limit_ms)
                if block_ms or retries_max is not None:
                    call.is_blocking, call.is_fail_fast = block_ms > 0, retries_max is not None
                    call.block_ms = block_ms
                try:
                    reply = await connections.request(call, shared)
                except ClusterError as exc:
                    connections.handle_failure(address, error := exc)
                else:
                    if not isinstance(reply, ResponseError):
                        return reply
                    error = reply
                charged_ms = call.charged_ms
                del call  # it holds the error; see below
            timer = CallTimer(start_ms, end_ms, timeout_ms)
            timer.charge(charged_ms)
            reply = await self._retry(Attempt(request, session, error, address), timer, retries_max)
            if isinstance(reply, Exception):
                raise reply
            return reply
        finally:
            reply = error = (
                None  # a cycle through the traceback would keep a dropped client's connections open
            )
            if session is not None:
                tokens.release(session)

    async def _call_in_rounds(self, request: Request[Any], timeout_ms: int, retries_max: int | None) -> Any:
        """Execute a command that may block for longer than a token session lives."""
        for one_round, round_timeout_ms in blocking_rounds(
            request, timeout_ms, self.options.tokens.block_ms_max, monotonic_ms
        ):
            reply = await AsyncExecutor.call(self, one_round, round_timeout_ms, retries_max)
            if reply is not None:
                return reply
        return None

    async def resume(self, attempt: Attempt, timeout_ms: int) -> Any:
        """Retry a command that was first sent on an exclusive connection. Returns its reply or its error."""
        return await self._retry(attempt, CallTimer.after(timeout_ms))

    async def _retry(self, attempt: Attempt, timer: CallTimer, retries_max: int | None = None) -> Any:
        """Retry a command as a one-item batch, and return its reply or its final error."""
        now_ms = monotonic_ms()
        batch = Batch(self.router, timer.retry_deadline_ms(now_ms), retries_max)
        item = batch.add_attempted(attempt, timeout_ms=batch.deadline_ms - timer.progress_ms, now_ms=now_ms)
        await self._run_batch(batch, timer)
        return item.reply

    async def call_chunk(
        self, requests: Sequence[Request[Any]], timeout_ms: int, retries_max: int | None = None
    ) -> list[Any]:
        """Like :meth:`call`, for as many requests as fit into a chunk. Returns their results or errors.

        Raises the same errors as :meth:`ensure_slots_loaded`.
        """
        options, router, now_ms = self.options, self.router, monotonic_ns() // 1_000_000
        timer = CallTimer(now_ms, now_ms + options.timeout_ms, timeout_ms)
        timer.is_fail_fast = retries_max is not None
        if not router.slots.loaded:
            await self._slots.load(timer)
        failed: list[NodeAttempt] = []
        # The plan is faster than a `FanOut` only with packed reads, which come last.
        is_packed = type(requests) is list and type(requests[-1]) is PackedRead
        if is_packed and (shares := plan_small_chunk(router, requests)):
            replies: list[Any] = [None] * len(requests)
            calls = []
            for address, (payload, flags, positions) in shares.items():
                calls.append(call := PipelinedCall(address, payload, flags, timer, positions))
                call.repeatable = True
            if not (failed := await self._send_calls(calls, replies, timer, [])):
                return replies
        fan_out = FanOut.from_chunk(requests, options.decode_responses, router.reads_from_replicas)
        session = None if failed else add_tokens(fan_out, options)
        try:
            if failed:
                fan_out.replies = replies
            elif not (failed := await self._send_all(fan_out, timer)):
                return fan_out.results()
            batch = Batch(router, timer.retry_deadline_ms(now_ms := monotonic_ms()), retries_max)
            collect_replies = batch.add_fan_out(fan_out)
            batch.handle_first_attempt(session, failed, now_ms=now_ms)
            await self._run_batch(batch, timer)
            collect_replies()
            return fan_out.results()
        finally:
            if session is not None:
                options.tokens.release(session)

    def _send_all(self, fan_out: FanOut, timer: CallTimer) -> Awaitable[list[NodeAttempt]]:
        """Store the replies in ``fan_out``, and return the attempts in which any command failed."""
        options, calls, unsent = self.options, [], []
        for address, positions in self.router.group_by_node(fan_out).items():
            if address is None or address in self.router.refresh.unresponsive:
                unsent.append(NodeAttempt(None, positions, [], None))
                continue
            payload, flags = fan_out.commands.join(positions), fan_out.binary_flags(positions)
            calls.append(call := PipelinedCall(address, payload, flags, timer, positions))
            call.repeatable, call.fan_out = options.retry_lost_writes, fan_out
            if timer.limit_ms > options.timeout_ms or len(payload) > PAYLOAD_BYTES_MAX:  # not multiplexed
                call.limit_ms = fan_out_deadline_ms(fan_out, 0, timer.limit_ms)
        return self._send_calls(calls, fan_out.replies, timer, unsent)

    async def _send_calls(
        self, calls: list[PipelinedCall], replies: list[Any], timer: CallTimer, failed: list[NodeAttempt]
    ) -> list[NodeAttempt]:
        """Make the first attempt of several commands. Store their replies, and extend ``failed``."""
        connections, is_small = self._loops.current(), len(replies) <= SMALL_FAN_OUT_MAX
        multiplexers = connections.multiplexers if is_small else connections.batch_multiplexers
        shared = multiplexers if timer.limit_ms <= self.options.timeout_ms else None
        if len(calls) == 1:  # saves the coroutine of `run_calls`
            try:
                await connections.request(calls[0], shared)
            except ClusterError as exc:
                connections.fail(calls[0], exc)
        else:
            await run_calls(calls, connections, shared)
        for call in calls:
            if not accelerator.store_results(replies, call.positions, call.replies):
                failed.append(NodeAttempt(call.address, call.positions, call.replies, call.error))
        if failed:
            timer.charge_for(calls)
        return failed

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
        if self._loops.closed:
            raise ClosedError("the client is closed")
        timer = CallTimer.after(timeout_ms)
        await self._slots.load(timer)
        return Batch(self.router, timer.end_ms)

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
        await self._run_batch(batch, CallTimer.after(batch.deadline_ms - monotonic_ms()))

    async def _run_batch(self, batch: Batch, timer: CallTimer) -> None:
        """Run a batch. Retries end when the limit of ``timer`` is used up, or a fail-fast caller's circuit
        breaker opens.
        """
        router, round_ms_max = self.router, (timer.spent_ms + timer.limit_ms) // FAILED_ROUNDS_MIN
        timer.is_fail_fast = batch.retries_max is not None
        yields_to_breaker = timer.is_fail_fast and not router.outages
        try:
            while batch.has_pending():
                start_ms = monotonic_ms()
                # The batch extends its deadline to follow a redirect.
                limit_ms = timer.limit_ms = max(1, timer.limit_ms, batch.deadline_ms - start_ms)
                await self._slots.refresh_if_due(timer)
                if (fan_out := batch.fan_out) is not None:
                    session = batch.start()
                    failed = await self._send_all(fan_out, timer)
                    batch.handle_first_attempt(session, failed, now_ms=monotonic_ms())
                    continue
                shares, calls = await self._send_due(batch, timer)
                now_ms = monotonic_ms()
                timer.limit_ms = min(timer.limit_ms, limit_ms - min(now_ms - start_ms, round_ms_max))
                if yields_to_breaker and calls and all(router.has_outage(call.address) for call in calls):
                    timer.limit_ms = 0
                batch.deadline_ms = timer.retry_deadline_ms(now_ms)
                for share, call in zip(shares, calls, strict=True):
                    batch.handle_replies(share, call.replies, call.error, now_ms=now_ms)
        finally:
            batch.close()

    async def _send_due(self, batch: Batch, timer: CallTimer) -> tuple[list[NodeBatch], list[PipelinedCall]]:
        """Send the next commands on pooled connections, because they may block or open a transaction."""
        if wait_ms := batch.ms_until_next_due(monotonic_ms()):
            await anyio.sleep(wait_ms / 1_000)
            timer.charge(wait_ms)
        batch.deadline_ms = timer.retry_deadline_ms(now_ms := monotonic_ms())
        shares, calls, is_blocking = batch.node_batches(now_ms), [], batch.is_blocking()
        reserve_ms = batch.deadline_ms - batch.round_deadline_ms(shares, now_ms)
        block_ms = batch.block_ms(now_ms)
        for share in shares:
            call = PipelinedCall(share.address, b"".join(share.payloads), share.binary_reply_flags(), timer)
            call.limit_ms = max(1, timer.limit_ms - reserve_ms)
            call.is_blocking, call.block_ms = is_blocking, block_ms
            calls.append(call)
        await run_calls(calls, self._loops.current(), None)
        timer.charge_for(calls)
        return shares, calls

    async def open(
        self, key: Argument | None, node: tuple[str, int] | None, options: ClientOptions | None = None
    ) -> AsyncConnection:
        """Open a connection outside the pools. Raises the same errors as :meth:`AsyncConnection.open`."""
        timer = CallTimer.after(self.options.open_timeout_ms)
        return await AsyncConnection.open(self.router.node_for(key, node), options or self.options, timer)

    def pool_of(self, address: Address) -> AsyncConnectionPool:
        """Return the node's pool of exclusive (not multiplexed) connections. Raises ClosedError."""
        return self._loops.current().pool_of(address)

    def current_router(self) -> Router:
        """Return the router without loading the slot table, for callers that cannot await."""
        return self.router

    async def ensure_slots_loaded(self) -> None:
        """Load the slot table if it is not loaded yet, within ``open_timeout_ms``.

        Raises:
            NoNodeReachableError, DeadlineExceededError: the slot table could not be loaded.
        """
        if not self.router.slots.loaded:
            await self._slots.load(CallTimer.after(self.options.open_timeout_ms))

    async def reload_slots(self) -> None:
        """Fetch the slot table now. Raises NoNodeReachableError, DeadlineExceededError or ClosedError."""
        await self._slots.reload(CallTimer.after(self.options.timeout_ms))

    async def refresh_slots_within(self, timeout_ms: int) -> None:
        """Refresh the slot table if a refresh is due. Failures are not raised."""
        await self._slots.refresh_if_due(CallTimer.after(timeout_ms))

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

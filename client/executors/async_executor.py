"""Executes commands for the async client: finds connections, loads the slot table, and carries batches
through."""

from __future__ import annotations

import asyncio
import os
import weakref
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any

import anyio

from pycluster.client.address import Address
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_pool import AsyncConnectionPool
from pycluster.client.connections.event_loop import now_ms, nowhere, recognizer, running_loop
from pycluster.client.connections.line import PAYLOAD_BYTES_MAX, Call, Line
from pycluster.client.errors import (
    ClosedError,
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    NoNodeReachableError,
    ResponseError,
    UsageError,
)
from pycluster.client.executors.async_connections import AsyncConnections, late
from pycluster.client.executors.async_exchange import AsyncRoundTrip, exchange
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.command_table import WRITE, Access
from pycluster.client.protocol.request import Part, Request
from pycluster.client.protocol.resp import Argument, pack
from pycluster.client.routing.batch import Batch
from pycluster.client.routing.router import CLUSTER_SLOTS, Router
from pycluster.runtime import clock


class AsyncExecutor:
    """Executes requests: a single command directly, several as a :class:`Batch`.

    It belongs to the event loop that uses it; for the next one, or one in a forked child, it starts again.

    Attributes:
        options: The client's settings.
        router: Slot table, command table and choices.
    """

    def __init__(self, seeds: tuple[Address, ...], options: ClientOptions) -> None:
        self.options = options
        self.router = Router(seeds, options, clock.new_rng())
        self.connections = AsyncConnections(options)
        self._refresh_lock: anyio.Lock | None = None  # made in the event loop that will use it
        self._loop: object = None
        self._is_here = nowhere
        _executors.add(self)

    def reset_after_fork(self) -> None:
        """In a forked child: drop the connections, which the parent still uses, and whose event loop does not
        exist here."""
        self._forget_connections()
        self._loop, self._is_here = None, nowhere

    def _forget_connections(self) -> None:
        self.connections.abandon()
        self._refresh_lock = None

    def _enter_loop(self) -> None:
        """Start to serve another event loop than before."""
        loop = running_loop()
        if isinstance(self._loop, asyncio.AbstractEventLoop) and self._loop.is_running():
            raise UsageError("the client is in use in another event loop: each needs a client of its own")
        self._forget_connections()
        self._loop, self._is_here = loop, recognizer()

    def close(self) -> None:
        """Close all connections; commands that other tasks have begun still finish."""
        self.connections.close()

    def reopen(self) -> None:
        """Accept commands again after :meth:`close`, in any event loop."""
        if self.connections.closed:
            self.connections.closed = False
            if not self._is_here():  # the previous event loop may still be running
                self._loop, self._is_here = None, nowhere

    async def call(self, request: Request[Any], timeout_ms: int, retries_max: int | None = None) -> Any:
        """The reply to one command; raises the error it ended with.

        Args:
            request: the command.
            timeout_ms: the time for it.
            retries_max: further tries; None: as the options say.
        """
        payload = pack(request.args)
        is_usual = timeout_ms == self.options.timeout_ms or retries_max is not None
        line = self._line_for(request, payload) if is_usual else None
        if line is None:
            return await self._call_anew(request, payload, timeout_ms, retries_max)
        repeatable = request.access is not WRITE or self.options.retry_lost_writes
        call = Call(payload, request.binary, repeatable, 0 if retries_max is None else timeout_ms)
        trouble: Exception
        try:
            reply = await line.ask(call)
            if not isinstance(reply, ResponseError):
                return reply
            trouble = reply
        except ClusterError as exc:
            trouble = exc
            self._drop_connections(line.address)
        return await self._repeat(request, trouble, line.address, call.sent_ms + timeout_ms, retries_max)

    def _line_for(self, request: Request[Any], payload: bytes) -> Line | None:
        """The shared connection that a command can be sent on right away, if there is one."""
        if request.block_ms or len(payload) > PAYLOAD_BYTES_MAX or not self._is_here():
            return None
        router = self.router
        address = router.address_of(request)
        if address is None or address in router.refresh.silent:
            return None
        return self.connections.lines.get(address)

    async def _call_anew(
        self, request: Request[Any], payload: bytes, timeout_ms: int, retries_max: int | None
    ) -> Any:
        """As :meth:`call`, where the slot table or a connection may be missing."""
        if not self._is_here():
            self._enter_loop()
        start_ms = now_ms()
        deadline_ms = start_ms + timeout_ms
        router = self.router
        if not router.slots.loaded:
            await self.ensure_loaded(deadline_ms)
        address = router.address_of(request)
        trouble: Exception | None = None
        if address is not None and address not in router.refresh.silent:
            try:
                is_usual = timeout_ms == self.options.timeout_ms or retries_max is not None
                if is_usual and not request.block_ms and len(payload) <= PAYLOAD_BYTES_MAX:
                    repeatable = request.access is not WRITE or self.options.retry_lost_writes
                    call = Call(payload, request.binary, repeatable)
                    reply = await self._ask_on_new_line(address, call, deadline_ms)
                else:
                    reply = await self.connections.ask_alone(
                        address, payload, request.binary, start_ms=start_ms, deadline_ms=deadline_ms
                    )
                if not isinstance(reply, ResponseError):
                    return reply
                trouble = reply
            except ClusterError as exc:
                trouble = exc
                self._drop_connections(address)
        return await self._repeat(request, trouble, address, deadline_ms, retries_max)

    async def _repeat(
        self,
        request: Request[Any],
        trouble: Exception | None,
        asked: Address | None,
        deadline_ms: int,
        retries_max: int | None,
    ) -> Any:
        """Only here does a command become a batch: redirects are too rare for every call to pay for them."""
        batch = Batch(self.router, deadline_ms, retries_max)
        (item,) = batch.add([Part(request)])
        if trouble is not None:
            batch.settle_one(item, trouble, asked=asked, now_ms=now_ms())
        await self.drive(batch)
        if isinstance(item.reply, Exception):
            raise item.reply
        return item.reply

    async def call_each(
        self, requests: Sequence[Request[Any]], timeout_ms: int, retries_max: int | None = None
    ) -> list[Any]:
        """The replies to a few repeatable commands, in any order, with errors in their places.

        All are sent before the first reply is waited for, which costs less than a task for each, or a batch.
        """
        deadline_ms = now_ms() + timeout_ms
        begun: list[tuple[Line, Call] | None] = []
        replies: list[Any] = []
        try:
            for request in requests:
                begun.append(self._begin(request, 0 if retries_max is None else timeout_ms))
            for request, flying in zip(requests, begun, strict=True):
                replies.append(await self._finish(request, flying, deadline_ms, retries_max))
        finally:
            for flying in begun[len(replies) :]:
                if flying is not None:
                    line, call = flying
                    line.forget(call)
        return replies

    def _begin(self, request: Request[Any], limit_ms: int) -> tuple[Line, Call] | None:
        """Send a command on a shared connection, if there is one to its node."""
        payload = pack(request.args)
        line = self._line_for(request, payload)
        if line is None:
            return None
        call = Call(payload, request.binary, True, limit_ms)
        line.begin(call)
        return line, call

    async def _finish(
        self,
        request: Request[Any],
        flying: tuple[Line, Call] | None,
        deadline_ms: int,
        retries_max: int | None,
    ) -> Any:
        """Wait for the reply. A command that was not sent, or was not answered, is executed in the ordinary
        way."""
        timeout_ms = self.options.timeout_ms
        try:
            if flying is not None:
                line, call = flying
                try:
                    reply = await line.finish(call)
                    if not isinstance(reply, ResponseError):
                        return reply
                except (ConnectionFailedError, ConnectionLostError) as exc:
                    self._drop_connections(exc.address)
                timeout_ms = max(1, deadline_ms - now_ms())
            return await self.call(request, timeout_ms, retries_max)
        except ClusterError as exc:
            return exc

    async def _ask_on_new_line(self, address: Address, call: Call, deadline_ms: int) -> Any:
        with anyio.CancelScope(deadline=deadline_ms / 1_000):
            return await self.connections.ask_on_new_line(self.connections.lines, address, call)
        raise late(address, was_sent=call.was_sent)

    def _drop_connections(self, address: Address) -> None:
        """A shared connection to a node broke, so the idle ones probably did too: close them."""
        if self.connections.is_silent(address):
            self.router.refresh.request(silent=address)
        self.connections.drop_idle(address)

    async def replies(self, parts: Sequence[Part], timeout_ms: int) -> list[Any]:
        """The replies to several commands, with errors in their places."""
        batch = await self.new_batch(timeout_ms)
        replies = batch.take(parts)
        await self.drive(batch)
        return replies()

    async def new_batch(self, timeout_ms: int) -> Batch:
        """Make an empty batch whose time starts now, and load the slot table first; raises ClosedError."""
        if self.connections.closed:
            raise ClosedError("the client is closed")
        if not self._is_here():
            self._enter_loop()
        deadline_ms = now_ms() + timeout_ms
        await self.ensure_loaded(deadline_ms)
        return Batch(self.router, deadline_ms)

    async def run_queued(self, batch: Batch) -> None:
        """Carry a pipeline's batch through."""
        await self.drive(batch)

    def transaction(self) -> AbstractContextManager[Any]:
        """A context around all attempts of a transaction, for telemetry."""
        return nullcontext()

    def conversation(self, commands: Sequence[Sequence[Argument]]) -> AbstractContextManager[list[Exception]]:
        """Around commands on a connection of one's own; errors among the replies go into the list."""
        return nullcontext([])

    async def drive(self, batch: Batch) -> None:
        """Carry a batch through to its end."""
        while batch.is_more():
            await self.refresh(batch.deadline_ms)
            if batch.pending and (wait_ms := batch.wait_ms(now_ms())):
                await anyio.sleep(wait_ms / 1_000)
            retried = self.options.retry_lost_writes
            trips = [AsyncRoundTrip(share, retry_lost_writes=retried) for share in batch.shares(now_ms())]
            await exchange(trips, self.connections, deadline_ms=batch.deadline_ms)
            end_ms = now_ms()
            for trip in trips:
                if trip.error is not None:
                    self._drop_connections(trip.share.address)
                batch.settle(trip.share, trip.replies, trip.error, now_ms=end_ms)

    async def open(
        self, key: Argument | None, node: tuple[str, int] | None, options: ClientOptions | None = None
    ) -> AsyncConnection:
        """Open a connection outside the pools; raises as :meth:`AsyncConnection.open`."""
        return await AsyncConnection.open(self.router.node_for(key, node), options or self.options)

    def pool_of(self, address: Address) -> AsyncConnectionPool:
        """The connections to a node that belong to one task at a time; raises ClosedError."""
        return self.connections.pool_of(address)

    def router_at_hand(self) -> Router:
        """The router as it is, for callers who cannot await the slot table."""
        return self.router

    async def ensure_loaded(self, deadline_ms: int | None = None) -> None:
        """Load the slot table if there is none yet; by default that may take as long as a command.

        Raises:
            NoNodeReachableError, DeadlineExceededError: there is none.
        """
        if not self._is_here():
            self._enter_loop()
        if self.router.slots.loaded:
            return
        if self.connections.closed:
            raise ClosedError("the client is closed")
        if self._refresh_lock is None:
            self._refresh_lock = anyio.Lock()
        if deadline_ms is None:
            deadline_ms = now_ms() + self.options.timeout_ms
        with anyio.CancelScope(deadline=deadline_ms / 1_000):
            async with self._refresh_lock:
                if not self.router.slots.loaded:
                    await self._fetch_first_slots(deadline_ms)
            return
        raise DeadlineExceededError("the slot table", None, maybe_executed=False)

    async def _fetch_first_slots(self, deadline_ms: int) -> None:
        try:
            await self._fetch_slots(deadline_ms)
        except NoNodeReachableError:
            self.router.refresh.finish(succeeded=False, now_ms=now_ms())
            raise

    async def refresh(self, deadline_ms: int) -> None:
        """Fetch the slot table again if that is due; a failure is no error yet."""
        if self.router.refresh.due(now_ms()):
            await self._refresh(deadline_ms)

    async def _refresh(self, deadline_ms: int) -> None:
        """Fetch the slot table again, within half of the time that is left; a failure is no error yet.

        While another task does it, only tasks that know of a silent node wait for the table.
        """
        refresh, lock = self.router.refresh, self._refresh_lock
        if lock is None or (lock.locked() and not refresh.silent):
            return
        start_ms = now_ms()
        deadline_ms = start_ms + (deadline_ms - start_ms) // 2
        with anyio.CancelScope(deadline=deadline_ms / 1_000):
            async with lock:
                if not refresh.due(now_ms()):
                    return
                try:
                    await self._fetch_slots(deadline_ms)
                except (NoNodeReachableError, ClosedError):
                    refresh.finish(succeeded=False, now_ms=now_ms())

    async def _fetch_slots(self, deadline_ms: int) -> None:
        steps = self.router.refreshing()
        address = next(steps)
        while True:
            start_ms = now_ms()
            until_ms = min(deadline_ms, start_ms + self.options.connect_timeout_ms)
            answer: Any
            try:
                answer = await self.connections.ask_alone(
                    address, CLUSTER_SLOTS, binary=True, start_ms=start_ms, deadline_ms=until_ms
                )
            except ClosedError:
                raise
            except ClusterError as exc:
                answer = exc
            try:
                address = steps.send(answer)
            except StopIteration:
                break
        self.router.refresh.finish(succeeded=True, now_ms=now_ms())
        self.connections.keep(self.router.known_addresses())

    async def request_for(
        self, args: tuple[Argument, ...], *, access: Access | None = None, binary: bool = False
    ) -> Request[Any]:
        """Make the request for a command from its words; a server is asked about an unknown command.

        Raises:
            UnsupportedCommandError: it would change the state of a pooled connection.
        """
        request = self.router.request_for(args, access=access, binary=binary)
        if request is not None:
            return request
        steps = self.router.asking_for(args, access=access, binary=binary)
        question = next(steps)
        while True:
            answer: Any
            try:
                answer = await self.call(question, self.options.timeout_ms)
            except ResponseError as exc:
                answer = exc
            try:
                question = steps.send(answer)
            except StopIteration as stop:
                resolved: Request[Any] = stop.value
                return resolved


_executors: weakref.WeakSet[AsyncExecutor] = weakref.WeakSet()


def _reset_all() -> None:
    for executor in list(_executors):
        executor.reset_after_fork()


# A server that forks its workers after the first command would otherwise have them share sockets.
os.register_at_fork(after_in_child=_reset_all)

"""A multiplexed connection for trio. The waiting tasks take turns reading replies for all of them."""

import contextlib
from functools import partial
from typing import Any

import outcome
import trio

from pycluster.client.connections.async_calls import Call
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.multiplexer import NEVER_MS, Multiplexer
from pycluster.client.connections.readiness import WRITABLE, wait_ready
from pycluster.client.errors import ClusterError
from pycluster.runtime.clock import monotonic_ms


class _Waiter:
    """A task waiting for its reply.

    Attributes:
        task: The task, while it is parked.
        result: The reply or error, once available.
    """

    __slots__ = ("result", "task")

    def __init__(self) -> None:
        self.task: trio.lowlevel.Task | None = None
        self.result: outcome.Outcome[Any] | None = None


class TrioMultiplexer(Multiplexer):
    """The trio implementation of :class:`~pycluster.client.connections.multiplexer.Multiplexer`.

    A call has a waiter until its task has received the reply.
    """

    _sending = False
    _reading: trio.CancelScope | None = None
    """The scope in which a task waits for data until the next check for timeouts."""

    def __init__(self, connection: AsyncConnection, timeout_ms: int) -> None:
        super().__init__(connection, timeout_ms)
        self._parked: dict[_Waiter, None] = {}

    def _schedule_check(self, due_ms: int) -> None:
        self._check_due_ms = due_ms
        if self._reading is not None:
            self._reading.deadline = trio.current_time() + (due_ms - monotonic_ms()) / 1_000

    async def request(self, call: Call) -> Any:
        call.waiter = _Waiter()
        self._enqueue(call)
        return await self.wait_reply(call)

    def submit(self, call: Call) -> None:
        call.waiter = _Waiter()
        self._enqueue(call)
        if not self._sending:
            self._send()

    async def wait_reply(self, call: Call) -> Any:
        waiter: _Waiter = call.waiter
        try:
            if not self._sending and (self._queue or self._unsent):
                await self._send_all()
            while waiter.result is None:
                if self._reading is not None:
                    await self._park(waiter)
                else:
                    await self._read()
            return waiter.result.unwrap()
        finally:
            self.cancel(call)

    def cancel(self, call: Call) -> None:
        call.waiter = None
        if self._reading is None:
            self._wake_next_reader()

    def _is_awaited(self, call: Call) -> bool:
        return call.waiter is not None and call.waiter.result is None

    async def _send_all(self) -> None:
        """Send the queued commands, including those of tasks that are about to run."""
        self._sending = True
        try:
            if self._in_flight:
                await trio.lowlevel.cancel_shielded_checkpoint()
            while not self._send():
                if not await self._wait_writable():
                    self.abort(self._connection_lost_error("the node stopped reading from the connection"))
        finally:
            self._sending = False

    async def _wait_writable(self) -> bool:
        """Wait until the socket accepts data or has been closed. Return False if the node stays silent."""
        timer, connection = CallTimer(monotonic_ms(), NEVER_MS, self._timeout_ms), self._connection
        # Shield from cancellation: other tasks' commands are partly sent and must be completed.
        with trio.CancelScope(shield=True), contextlib.suppress(trio.ClosedResourceError):
            return await timer.wait(
                partial(trio.lowlevel.wait_writable, connection),
                lambda: not self._open or wait_ready({connection.fileno(): WRITABLE}, 0),
            )
        return True

    async def _park(self, waiter: _Waiter) -> None:
        """Wait until the reply arrives or this task becomes the reader."""

        def abort(_: Any) -> trio.lowlevel.Abort:
            waiter.task = None
            return trio.lowlevel.Abort.SUCCEEDED

        waiter.task = trio.lowlevel.current_task()
        self._parked[waiter] = None
        try:
            await trio.lowlevel.wait_task_rescheduled(abort)
        finally:
            self._parked.pop(waiter, None)

    async def _read(self) -> None:
        """Read the next chunk of data on behalf of all tasks."""
        now_ms = monotonic_ms()
        if now_ms >= self._check_due_ms:
            return self._check_timeouts()
        scope = trio.move_on_after((self._check_due_ms - now_ms) / 1_000)
        try:
            self._reading = scope
            with scope, contextlib.suppress(trio.ClosedResourceError):
                await trio.lowlevel.wait_readable(self._connection)
                self._receive()
        finally:
            self._reading = None
        if scope.cancelled_caught or monotonic_ms() >= self._check_due_ms:
            self._check_timeouts()

    def _wake_next_reader(self) -> None:
        """Wake the task that parked last, which will probably remain the reader for longest."""
        while self._parked:
            waiter, _ = self._parked.popitem()
            if waiter.task is not None:
                return self._wake(waiter)

    def _wake(self, waiter: _Waiter) -> None:
        task, waiter.task = waiter.task, None
        if task is not None:
            trio.lowlevel.reschedule(task)

    def _deliver(self, call: Call, reply: Any) -> None:
        self._set_result(call, outcome.Value(reply))

    def _fail(self, call: Call, error: ClusterError) -> None:
        self._set_result(call, outcome.Error(error))

    def _set_result(self, call: Call, result: outcome.Outcome[Any]) -> None:
        waiter: _Waiter | None = call.waiter
        if waiter is not None and waiter.result is None:
            waiter.result = result
            self._wake(waiter)

    def _close_socket(self) -> None:
        trio.lowlevel.notify_closing(self._connection)
        super()._close_socket()

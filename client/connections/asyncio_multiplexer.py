"""A multiplexed connection for asyncio. Event loop callbacks send and receive on behalf of all tasks."""

import asyncio
from collections import deque
from typing import Any

from pycluster.client.connections.async_calls import Call
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.multiplexer import NEVER_MS, Multiplexer
from pycluster.client.errors import ClusterError
from pycluster.runtime.clock import monotonic_ms


class AsyncioMultiplexer(Multiplexer):
    """The asyncio implementation of :class:`~pycluster.client.connections.multiplexer.Multiplexer`. Each call
    waits on a future.
    """

    def __init__(self, connection: AsyncConnection, timeout_ms: int) -> None:
        self._loop = asyncio.get_running_loop()
        super().__init__(connection, timeout_ms)
        self._sending = False
        self._completed: deque[tuple[asyncio.Future[Any], Any]] = deque()
        self._descriptor = connection.fileno()
        self._timers: list[asyncio.TimerHandle] = []
        self._watch_readable()

    def _watch_readable(self) -> None:
        self._loop.add_reader(self._descriptor, self._on_readable)

    def _watch_writable(self) -> None:
        self._loop.add_writer(self._descriptor, self._send_remaining)

    def _unwatch_writable(self) -> None:
        self._loop.remove_writer(self._descriptor)

    def _unwatch_all(self) -> None:
        self._loop.remove_reader(self._descriptor)
        self._loop.remove_writer(self._descriptor)

    def request(self, call: Call) -> asyncio.Future[Any]:
        future: asyncio.Future[Any] = asyncio.Future(loop=self._loop)  # `create_future` adds a call
        call.waiter = future
        self._enqueue(call)
        if self._sending:
            return future
        if self._in_flight:
            # Commands are in flight, so more may be queued in this loop iteration. Batch them in one write.
            self._loop.call_soon(self._send_all)
            self._sending = True
        else:
            self._send_all()
        return future

    def submit(self, call: Call) -> None:
        self.request(call)

    def wait_reply(self, call: Call) -> asyncio.Future[Any]:
        future: asyncio.Future[Any] = call.waiter
        return future

    def cancel(self, call: Call) -> None:
        future: asyncio.Future[Any] = call.waiter
        if not future.cancel() and not future.cancelled():
            future.exception()  # suppresses asyncio's "exception was never retrieved" warning

    def _is_awaited(self, call: Call) -> bool:
        return not call.waiter.done()

    def _send_all(self) -> None:
        self._sending = False
        if self.closed and not self._queue:
            return
        if not self._send():
            self._sending = True
            self._watch_writable()

    def _send_remaining(self) -> None:
        if self._send() and self._open:
            self._unwatch_writable()
            self._sending = False

    def _on_readable(self) -> None:
        try:
            self._receive()
            self._resume_all()
        except BaseException:  # raised by a signal handler; still resume tasks that have a reply
            self._loop.call_soon(self._resume_all)
            raise

    def _deliver(self, call: Call, reply: Any) -> None:
        self._completed.append((call.waiter, reply))

    def _resume_all(self) -> None:
        """Resume the tasks whose replies have arrived, then send their next commands in one write."""
        completed = self._completed
        if not completed:
            return
        was_sending, self._sending = self._sending, True
        try:
            while completed:
                future, reply = completed[0]
                if not future.done():
                    _resume(future, reply)
                completed.popleft()
        finally:
            self._sending = was_sending
        if self._queue and not was_sending:
            self._send_all()

    def _fail(self, call: Call, error: ClusterError) -> None:
        if not call.waiter.done():
            call.waiter.set_exception(error)

    def _schedule_check(self, due_ms: int) -> None:
        """Start two timers. The second fires only if a signal handler's exception interrupts the first."""
        count = 0 if due_ms == NEVER_MS else 2
        delay_s = (due_ms - monotonic_ms()) / 1_000
        self._timers += [self._loop.call_later(delay_s, self._on_timer) for _ in range(count)]
        self._check_due_ms = due_ms
        while len(self._timers) > count:
            self._timers.pop(0).cancel()

    def _on_timer(self) -> None:
        try:
            self._check_timeouts()
        finally:
            if self._completed:
                self._loop.call_soon(self._resume_all)
        if self._queue and not self._unsent:
            self._send_all()  # a signal handler's exception interrupted the send callback

    def _close_socket(self) -> None:
        for timer in self._timers:
            timer.cancel()
        if not self._loop.is_closed():
            self._unwatch_all()
        super()._close_socket()


def _resume(future: asyncio.Future[Any], reply: Any) -> None:
    """Set the future's result and resume the waiting task synchronously.

    Normally the task would run in the next event loop iteration, which costs as much as sending a command.
    """
    # `_callbacks` is private and may be missing in some Python versions.
    callbacks = getattr(future, "_callbacks", None)
    if not callbacks or len(callbacks) > 1:
        future.set_result(reply)
        return
    wake, context = callbacks[0]
    try:
        future.remove_done_callback(wake)
        future.set_result(reply)
        context.run(wake, future)
    except BaseException:
        # A signal handler raised. If the task has not been resumed yet, schedule it on the loop.
        if getattr(getattr(wake, "__self__", None), "_fut_waiter", None) is future:
            if not future.done():
                future.set_result(reply)
            future.get_loop().call_soon(wake, future, context=context)
        raise

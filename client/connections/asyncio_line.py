"""A multiplexed connection for asyncio. Event loop callbacks send and receive on behalf of all tasks."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Any

from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.line import LOOK_MS, Call, Line
from pycluster.client.errors import ClusterError


class AsyncioLine(Line):
    """The asyncio implementation of :class:`~pycluster.client.connections.line.Line`. Each call waits on a
    future.
    """

    def __init__(self, connection: AsyncConnection, timeout_ms: int) -> None:
        self._loop = asyncio.get_running_loop()
        super().__init__(connection, timeout_ms)
        self._sending = False
        self._answered: deque[tuple[asyncio.Future[Any], Any]] = deque()
        self._descriptor = connection.fileno()
        self._loop.add_reader(self._descriptor, self._receive_for_all)
        self._timer = self._loop.call_later(min(timeout_ms // 2, LOOK_MS) / 1_000, self._watch)

    def _now_ms(self) -> int:
        return int(self._loop.time() * 1_000)

    def ask(self, call: Call) -> asyncio.Future[Any]:
        self.begin(call)
        return self.finish(call)

    def begin(self, call: Call) -> None:
        call.waiter = self._loop.create_future()
        self._enqueue(call)
        if self._sending:
            return
        if self._waiting:
            # Commands are in flight, so more may be queued in this loop iteration. Batch them in one write.
            self._loop.call_soon(self._send_all)
            self._sending = True
        else:
            self._send_all()

    def finish(self, call: Call) -> asyncio.Future[Any]:
        future: asyncio.Future[Any] = call.waiter
        return future

    def forget(self, call: Call) -> None:
        future: asyncio.Future[Any] = call.waiter
        if not future.cancel() and not future.cancelled():
            future.exception()  # suppresses asyncio's "exception was never retrieved" warning

    def _is_awaited(self, call: Call) -> bool:
        return not call.waiter.done()

    def _send_all(self) -> None:
        self._sending = False
        if self.ended and not self._queue:
            return
        if not self._send() and not self.ended:
            self._sending = True
            self._loop.add_writer(self._descriptor, self._send_rest)

    def _send_rest(self) -> None:
        if self._send() and not self.ended:
            self._loop.remove_writer(self._descriptor)
            self._sending = False

    def _receive_for_all(self) -> None:
        try:
            self._receive()
            self._resume_all()
        except BaseException:  # raised by a signal handler; still resume tasks that have a reply
            self._loop.call_soon(self._resume_all)
            raise

    def _settle(self, call: Call, reply: Any) -> None:
        self._answered.append((call.waiter, reply))

    def _resume_all(self) -> None:
        """Resume the tasks whose replies have arrived, then send their next commands in one write."""
        answered = self._answered
        if not answered:
            return
        was_sending, self._sending = self._sending, True
        try:
            while answered:
                future, reply = answered[0]
                if not future.done():
                    _resume(future, reply)
                answered.popleft()
        finally:
            self._sending = was_sending
        if self._queue and not was_sending:
            self._send_all()

    def _fail(self, call: Call, error: ClusterError) -> None:
        if not call.waiter.done():
            call.waiter.set_exception(error)

    def _watch(self) -> None:
        if not self.ended or self._waiting:  # keep checking until the last reply arrives
            self._timer = self._loop.call_later(self._look() / 1_000, self._watch)
        if self._queue and not self._unsent:
            self._send_all()  # a signal handler's exception interrupted the send callback

    def _hang_up(self) -> None:
        self._timer.cancel()
        if not self._loop.is_closed():
            self._loop.remove_reader(self._descriptor)
            self._loop.remove_writer(self._descriptor)
        super()._hang_up()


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

"""Pub/sub I/O for the blocking client."""

import contextlib
import socket
from collections.abc import Sequence
from typing import Any, Self, cast

from pycluster.client.connections.connection import Connection
from pycluster.client.connections.readiness import READABLE, wait_ready
from pycluster.client.connections.wakeup import Wakeup
from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.executors.executor import Executor
from pycluster.client.forks import check_fork
from pycluster.client.protocol.resp import Argument
from pycluster.client.pubsub.handler_thread import ErrorHandler, MessageSource, SubscriberThread
from pycluster.client.pubsub.steps import (
    CallHandler,
    Connect,
    Handler,
    RefreshSlots,
    Send,
    Step,
    Steps,
    WaitForEvent,
    WaitReadable,
)
from pycluster.client.pubsub.subscriptions import SubscriberSteps
from pycluster.runtime import clock


class Subscriber(SubscriberSteps):
    """Executes the pub/sub steps for a blocking client. Base of
    :class:`~pycluster.client.pubsub.pubsub.PubSub`.
    """

    def __init__(self, executor: Executor, *, ignore_subscribe_messages: bool) -> None:
        super().__init__(executor.router, ignore_subscribe_messages=ignore_subscribe_messages)
        self._executor = executor
        self._thread: SubscriberThread | None = None
        self._self_pipe: _SelfPipe | None = None

    def reset_after_fork(self) -> None:
        """Also leave the thread and the self-pipe to the parent."""
        super().reset_after_fork()
        self._thread = self._self_pipe = None

    def run_in_thread(
        self,
        sleep_time: float = 0.0,
        daemon: bool = False,
        exception_handler: ErrorHandler[Self] | None = None,
    ) -> SubscriberThread:
        """Start a thread that dispatches messages to their handlers until its ``stop()`` is called.

        Other threads and the handlers can subscribe, with a handler, and unsubscribe meanwhile.

        Raises:
            UsageError: a channel or pattern has no handler.
        """
        check_fork()
        with self._lock:
            if unhandled := self._names_without_handler():
                raise UsageError(f"{unhandled[0]!r} has no handler")
            thread = SubscriberThread(cast(MessageSource, self), sleep_time, daemon, exception_handler)
            self._thread = thread
        thread.start()
        return thread

    def _add_subscriptions(
        self, command: str, names: Sequence[Argument], handlers: dict[str, Handler]
    ) -> Steps[None]:
        if names and self._thread is not None and self._thread.is_alive():
            raise UsageError(
                f"{names[0]!r} has no handler, so run_in_thread would discard its messages; "
                f"call {command}(**{{name: handler}})"
            )
        yield from super()._add_subscriptions(command, names, handlers)

    def _new_event(self) -> Wakeup:
        return Wakeup()

    def _interrupt_wait(self) -> None:
        self._open_self_pipe().set()

    def _open_self_pipe(self) -> _SelfPipe:
        with self._lock:
            self._self_pipe = self._self_pipe or _SelfPipe()
            return self._self_pipe

    def _close_links(self) -> None:
        super()._close_links()
        with self._lock:
            if self._leader is None:
                self._self_pipe = None

    def _execute_step(self, step: Step) -> Any:
        if isinstance(step, CallHandler):
            return step.handler(step.message)
        if isinstance(step, WaitForEvent):
            return step.event.wait(step.wait_ms / 1_000)
        options = self._executor.options
        try:
            if isinstance(step, Connect):
                return Connection.open(
                    step.node, options, deadline_ms=clock.monotonic_ms() + options.timeout_ms
                )
            if isinstance(step, Send):
                return step.connection.write_with_timeout(step.payload, options.timeout_ms)
            if isinstance(step, RefreshSlots):
                return self._executor.refresh_slots_within(options.timeout_ms)
        except ClusterError as exc:
            return exc
        self._wait_readable(step)
        return None

    def _wait_readable(self, step: WaitReadable) -> None:
        pipe = self._open_self_pipe()
        interests = {one.fileno(): READABLE for one in (pipe, *step.connections)}
        if pipe.fileno() in dict(wait_ready(interests, step.wait_ms)):
            pipe.clear()


class _SelfPipe:
    """A socket pair that interrupts a wait for sockets. It closes when no thread refers to it any more."""

    _sockets: Sequence[socket.socket] = ()

    def __init__(self) -> None:
        self._sockets = self._receiver, self._sender = socket.socketpair()
        for sock in self._sockets:
            sock.settimeout(0.0)

    def fileno(self) -> int:
        return self._receiver.fileno()

    def set(self) -> None:
        with contextlib.suppress(BlockingIOError):  # a full pipe is readable already
            self._sender.send(b"\0")

    def clear(self) -> None:
        with contextlib.suppress(BlockingIOError):  # readiness can be spurious
            self._receiver.recv(4_096)

    def __del__(self) -> None:
        for sock in self._sockets:
            sock.close()

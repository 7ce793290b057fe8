"""Pub/sub I/O for the blocking client."""

from typing import Any, Self, cast

from pycluster.client.connections.connection import Connection
from pycluster.client.connections.readiness import READABLE, wait_ready
from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.executors.executor import Executor
from pycluster.client.pubsub.handler_thread import ErrorHandler, MessageSource, SubscriberThread
from pycluster.client.pubsub.subscriptions import Connect, RefreshSlots, Send, SubscriberSteps, WaitReadable
from pycluster.runtime import clock


class Subscriber(SubscriberSteps):
    """Executes the pub/sub steps for a blocking client. Base of
    :class:`~pycluster.client.pubsub.pubsub.PubSub`.
    """

    def __init__(self, executor: Executor, *, ignore_subscribe_messages: bool) -> None:
        super().__init__(executor.router, ignore_subscribe_messages=ignore_subscribe_messages)
        self._executor = executor

    def run_in_thread(
        self,
        sleep_time: float = 0.0,
        daemon: bool = False,
        exception_handler: ErrorHandler[Self] | None = None,
    ) -> SubscriberThread:
        """Start a thread that dispatches messages to their handlers until its ``stop()`` is called.

        Raises:
            UsageError: a channel or pattern has no handler.
        """
        if unhandled := self._names_without_handler():
            raise UsageError(f"{unhandled[0]!r} has no handler")
        thread = SubscriberThread(cast(MessageSource, self), sleep_time, daemon, exception_handler)
        thread.start()
        return thread

    def _execute_step(self, step: Connect | Send | WaitReadable | RefreshSlots) -> Any:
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
        wait_ready({connection.fileno(): READABLE for connection in step.connections}, step.wait_ms)
        return None

"""Pub/sub I/O for trio and asyncio."""

from typing import Any

from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_readiness import wait_any, wait_readable
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.errors import ClusterError
from pycluster.client.executors.async_executor import AsyncExecutor
from pycluster.client.pubsub.subscriptions import Connect, RefreshSlots, Send, SubscriberSteps, WaitReadable


class AsyncSubscriber(SubscriberSteps):
    """Executes the pub/sub steps for an async client."""

    def __init__(self, executor: AsyncExecutor, *, ignore_subscribe_messages: bool) -> None:
        super().__init__(executor.router, ignore_subscribe_messages=ignore_subscribe_messages)
        self._executor = executor

    async def _execute_step(self, step: Connect | Send | WaitReadable | RefreshSlots) -> Any:
        if isinstance(step, WaitReadable):
            sockets = [connection.raw_socket for connection in step.connections]
            return await wait_any(wait_readable, sockets, step.wait_ms / 1_000)
        options = self._executor.options
        try:
            if isinstance(step, Connect):
                return await AsyncConnection.open(step.node, options, CallTimer.after(options.timeout_ms))
            if isinstance(step, Send):
                return await step.connection.write_with_timeout(step.payload, options.timeout_ms)
            return await self._executor.refresh_slots_within(options.timeout_ms)
        except ClusterError as exc:
            return exc

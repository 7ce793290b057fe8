"""Pub/sub I/O for trio and asyncio."""

from __future__ import annotations

from typing import Any

import anyio

from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_readiness import wait_any, wait_readable
from pycluster.client.connections.event_loop import now_ms
from pycluster.client.errors import ClusterError, DeadlineExceededError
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
            with anyio.move_on_after(options.timeout_s):
                if isinstance(step, Connect):
                    return await AsyncConnection.open(step.node, options)
                if isinstance(step, Send):
                    return await step.connection.write(step.payload)
                return await self._executor.refresh_slots_if_due(now_ms() + options.timeout_ms)
            return DeadlineExceededError("a subscription", None, maybe_executed=True)
        except ClusterError as exc:
            return exc

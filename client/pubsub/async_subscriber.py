"""Pub/sub I/O for trio and asyncio."""

import asyncio
import inspect
from typing import Any

import anyio

from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.connections.async_readiness import wait_any, wait_readable
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.event_loop import asyncio_loop
from pycluster.client.errors import ClusterError
from pycluster.client.executors.async_executor import AsyncExecutor
from pycluster.client.pubsub.steps import CallHandler, Connect, Send, Step, WaitForEvent, WaitReadable
from pycluster.client.pubsub.subscriptions import SubscriberSteps


class AsyncSubscriber(SubscriberSteps):
    """Executes the pub/sub steps for an async client."""

    def __init__(self, executor: AsyncExecutor, *, ignore_subscribe_messages: bool) -> None:
        super().__init__(executor.router, ignore_subscribe_messages=ignore_subscribe_messages)
        self._executor = executor
        self._wait_scope: anyio.CancelScope | None = None

    def _new_event(self) -> anyio.Event:
        return anyio.Event()

    def _interrupt_wait(self) -> None:
        if self._wait_scope is not None:
            self._wait_scope.cancel()

    async def _execute_step(self, step: Step) -> Any:
        if isinstance(step, CallHandler):
            result = step.handler(step.message)
            return await result if inspect.isawaitable(result) else result
        if isinstance(step, WaitReadable | WaitForEvent):
            return await self._wait(step)
        options = self._executor.options
        try:
            if isinstance(step, Connect):
                return await AsyncConnection.open(step.node, options, CallTimer.after(options.timeout_ms))
            if isinstance(step, Send):
                return await step.connection.write_with_timeout(step.payload, options.timeout_ms)
            return await self._executor.refresh_slots_within(options.timeout_ms)
        except ClusterError as exc:
            return exc

    async def _wait(self, step: WaitReadable | WaitForEvent) -> None:
        task = None if asyncio_loop() is None else asyncio.current_task()
        cancel_count = 0 if task is None else task.cancelling()
        if isinstance(step, WaitForEvent):
            with anyio.move_on_after(step.wait_ms / 1_000):
                await step.event.wait()
        else:
            sockets = [connection.raw_socket for connection in step.connections]
            try:
                with anyio.CancelScope() as self._wait_scope:
                    await wait_any(wait_readable, sockets, step.wait_ms / 1_000)
            finally:
                self._wait_scope = None
        # asyncio merges simultaneous cancellations, so a scope can absorb a `Task.cancel` along with its own.
        if task is not None and task.cancelling() > cancel_count:
            raise asyncio.CancelledError

"""Transactions for the async client."""

from collections.abc import Awaitable
from typing import Any, Self

import anyio

from pycluster.client.commands.methods import AsyncCommands
from pycluster.client.connections.async_pool import AsyncBorrowed, AsyncConnectionPool
from pycluster.client.errors import (
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    is_local_timeout,
)
from pycluster.client.executors.async_executor import AsyncExecutor
from pycluster.client.pipelines.queue import COMPLETED_AWAITABLE
from pycluster.client.pipelines.transaction_steps import Exchange, RefreshSlots, Step, Steps, TransactionSteps
from pycluster.client.protocol.request import Part
from pycluster.client.protocol.tokens import is_unknown_to_server


class AsyncTransaction[V: (bytes, str)](AsyncCommands[V], TransactionSteps):
    """A MULTI/EXEC transaction on the keys of a single slot. Use it from one task only.

    It works like a redis-py pipeline with ``transaction=True``: commands are queued until :meth:`execute`.
    Between :meth:`watch` and :meth:`multi`, they run immediately and return their results.
    Queued commands may be awaited, too.
    """

    def __init__(self, executor: AsyncExecutor, *, raise_on_error: bool) -> None:
        super().__init__(executor.current_router(), raise_on_error=raise_on_error)
        self._executor = executor
        self._pool: AsyncConnectionPool | None = None
        self._borrowed: AsyncBorrowed = []

    async def watch(self, *names: str | bytes) -> bool:
        """Watch keys, so that :meth:`execute` raises WatchError if any of them changes in the meantime."""
        await self._drive(self._watch_steps(names))
        return True

    async def unwatch(self) -> bool:
        """Stop watching keys."""
        self.reset()
        return True

    async def execute(self, *, raise_on_error: bool | None = None) -> list[Any]:
        """Execute the queued commands atomically and return their results in order.

        Args:
            raise_on_error: If False, return a failed command's error as its result. Defaults to the argument
                of ``pipeline``.

        Raises:
            WatchError: a watched key changed, and nothing was executed.
            PipelineError: a command failed. The remaining commands were still executed.
        """
        results: list[Any] = await self._drive(self._exec_steps(raise_on_error))
        return results

    def reset(self) -> Awaitable[None]:
        """Discard queued commands and stop watching keys; may be awaited, as in redis-py."""
        self._reset_state()
        if self._pool is not None:
            self._pool.discard(self._borrowed)
        return COMPLETED_AWAITABLE  # async only

    async def _drive(self, steps: Steps[Any]) -> Any:
        await self._executor.ensure_slots_loaded()
        try:
            step = next(steps)
            while True:
                try:
                    reply = await self._run_step(step)
                except ClusterError as exc:
                    step = steps.throw(exc)
                else:
                    step = steps.send(reply)
        except StopIteration as stop:
            if self._watch_node is None and self._pool is not None and self._borrowed:
                self._pool.release(self._borrowed)
            return stop.value
        except BaseException:
            if self._watch_node is None and self._pool is not None:
                self._pool.discard(self._borrowed)  # it may still watch keys
            raise

    async def _run_step(self, step: Step) -> Any:
        if isinstance(step, Exchange):
            return await self._exchange(step)
        if isinstance(step, RefreshSlots):
            if step.delay_ms:
                await anyio.sleep(step.delay_ms / 1_000)
            return await self._executor.refresh_slots_within(step.timeout_ms)
        if isinstance(step, Part):
            (reply,) = await self._executor.execute_parts([step], self._executor.options.timeout_ms)
            return reply
        return await self._executor.resume(step.attempt, step.timeout_ms)

    async def _exchange(self, exchange: Exchange) -> list[Any]:
        pool = self._pool
        try:
            if pool is None or not self._borrowed or pool.address != exchange.node:
                if pool is not None:
                    pool.discard(self._borrowed)
                pool = self._pool = self._executor.pool_of(exchange.node)
            with self._executor.observe(exchange.commands[-1]) as errors:
                replies = await pool.call_many(
                    self._borrowed, exchange.commands, exchange.timeout_ms, exchange.block_ms
                )
                errors += [reply for reply in replies if isinstance(reply, Exception)]
            if is_unknown_to_server(replies[-1]):  # a rejected ONCE leaves its transaction open
                self.reset()
            return replies
        except ClusterError as exc:
            self.reset()
            if not is_local_timeout(exc):
                unresponsive = exchange.node if isinstance(exc, DeadlineExceededError) else None
                self._executor.router.refresh.request(unresponsive=unresponsive)
            if isinstance(exc, ConnectionLostError) and exchange.read_only:
                raise ConnectionFailedError(exc.address, exc.reason) from exc
            raise
        except BaseException:
            self.reset()
            raise

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        self.reset()

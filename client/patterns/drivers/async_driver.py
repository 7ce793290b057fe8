"""The async driver, which executes the steps of patterns on trio and asyncio."""

import logging
from collections.abc import Awaitable, Callable
from typing import Any, Final

import anyio
from anyio.abc import TaskGroup

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.connections.event_loop import running_loop
from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.patterns.drivers.deletion_queue import QUEUED, is_queued, replay_first
from pycluster.client.patterns.drivers.runners import LoopRunner, Runner
from pycluster.client.patterns.errors import LoadTimeoutError
from pycluster.client.patterns.steps.outages import OutagePolicy, is_available, record_failure
from pycluster.client.patterns.steps.steps import (
    CallLoader,
    Renewal,
    RunInBackground,
    Send,
    SendAll,
    Sleep,
    Step,
    Steps,
    WaitForEvent,
)
from pycluster.client.patterns.steps.waiters import Waiters, waiters_of
from pycluster.client.protocol.command_table import IDEMPOTENT
from pycluster.client.protocol.request import Request
from pycluster.client.routing.circuit_breaker import NORMAL_BUDGET, RetryBudget
from pycluster.client.routing.outages import assess_failure

log = logging.getLogger(__name__)


CLEANUP_RETRY_BUDGET: Final = NORMAL_BUDGET
"""The time limit for cleanup commands of a cancelled task."""


class AsyncDriver:
    """Executes steps for the tasks of one event loop.

    Args:
        client: The client that sends the commands.
    """

    def __init__(self, client: AsyncCluster[Any]) -> None:
        if not isinstance(client, AsyncCluster):
            raise UsageError(f"expected an AsyncCluster, got {type(client).__name__}")
        self.client = client
        self.waiters = waiters_of(client, lambda: Waiters(anyio.Event, client.options, running_loop))
        self._tasks: TaskGroup | None = None

    async def run[R](
        self,
        steps: Steps[R],
        loader: Callable[[], Awaitable[Any]] | None = None,
        hurry: RetryBudget | None = None,
    ) -> R:
        """Run ``steps`` to completion and return their result. See :meth:`BlockingDriver.run`."""
        if QUEUED:
            steps = replay_first(self.client, steps)
        try:
            step = next(steps)
            while True:
                try:
                    if type(step) is Send:
                        reply = await self.client.run(step.request, step.hurry or hurry)
                    elif type(step) is SendAll and not step.cleanup:
                        reply = await self.client.run_each(step.requests, step.hurry or hurry)
                    else:
                        reply = await self._execute(step, loader, hurry)
                except BaseException as exc:  # let the generator handle it and clean up
                    step = steps.throw(exc)
                else:
                    step = steps.send(reply)
        except StopIteration as stop:
            result: R = stop.value
            return result

    def send(self, args: tuple[Any, ...], fail_open: bool) -> Awaitable[Any]:
        """Send one command without the cost of steps. See :meth:`BlockingDriver.send`."""
        request: Request[Any] = Request(args, args[1], IDEMPOTENT, None, True)
        if QUEUED and is_queued(self.client, args[1]):
            return self.run(
                OutagePolicy(self.client.breaker, "allow" if fail_open else "raise").send(request)
            )
        return self._send_fail_open(args[1], request) if fail_open else self.client.run(request)

    async def _send_fail_open(self, key: str, request: Request[Any]) -> Any:
        breaker = self.client.breaker
        if breaker.is_open and not await self.run(is_available(breaker, key)):
            return None
        try:
            return await self.client.run(request, breaker.budget)
        except ClusterError as exc:
            record_failure(breaker, key, exc)
            if not assess_failure(exc).falls_back:
                raise
            return None

    def runner(self, hurry: RetryBudget | None) -> Runner:
        """Return a runner for other threads and tasks. Call it in the event loop."""
        return LoopRunner(lambda steps: self.run(steps, hurry=hurry))

    async def _execute(
        self, step: Step, loader: Callable[[], Awaitable[Any]] | None, hurry: RetryBudget | None
    ) -> Any:
        if isinstance(step, SendAll):
            with anyio.CancelScope(shield=True):
                return await self.client.run_each(step.requests, step.hurry or hurry or CLEANUP_RETRY_BUDGET)
        if isinstance(step, CallLoader):
            assert loader is not None
            if step.timeout_ms is None:
                return await self._load(step, loader, hurry)
            with anyio.move_on_after(step.timeout_ms / 1_000):
                return await self._load(step, loader, hurry)
            raise LoadTimeoutError(step.key, step.timeout_ms / 1_000)
        if isinstance(step, WaitForEvent):
            with anyio.move_on_after(step.timeout_ms / 1_000):
                await step.event.wait()
            return step.event.is_set()  # after a stall of the loop, the timeout may be handled first
        if isinstance(step, Sleep):
            return await anyio.sleep(step.duration_ms / 1_000)
        assert isinstance(step, RunInBackground)
        if self._tasks is None:
            return False
        self._tasks.start_soon(self.run, step.steps(), loader, hurry)
        return True

    async def _load(
        self, step: CallLoader, loader: Callable[[], Awaitable[Any]], hurry: RetryBudget | None
    ) -> Any:
        """Call the loader, renewing its claim in the background."""
        if step.renewal is None:
            return await loader()
        error: BaseException | None = None
        result: Any = None
        async with anyio.create_task_group() as group:
            group.start_soon(self._renew, step.renewal, hurry)
            try:
                result = await loader()
            except anyio.get_cancelled_exc_class():
                raise
            except BaseException as exc:  # re-raised outside the task group, which would wrap it
                error = exc
            group.cancel_scope.cancel()
        if error is not None:
            raise error
        return result

    async def _renew(self, renewal: Renewal, hurry: RetryBudget | None) -> None:
        pause_ms = renewal.first_ms or renewal.interval_ms
        while True:
            await anyio.sleep(pause_ms / 1_000)
            pause_ms = renewal.interval_ms
            try:
                await self.run(renewal.steps(), hurry=hurry)
            except ClusterError as exc:
                log.info("failed to renew a load lock, will retry: %s", exc)

    # Background work runs only between `open` and `close`, so no task outlives its owner.

    async def open(self) -> None:
        """Start accepting background tasks."""
        self._tasks = await anyio.create_task_group().__aenter__()

    async def close(self) -> None:
        """Cancel all background tasks."""
        tasks, self._tasks = self._tasks, None
        if tasks is not None:
            tasks.cancel_scope.cancel()
            # Do not pass on the block's exception, which the task group would wrap. It propagates by itself.
            await tasks.__aexit__(None, None, None)

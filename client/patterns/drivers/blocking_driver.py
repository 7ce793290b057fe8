"""The blocking driver, which executes the steps of patterns in the calling thread."""

import contextvars
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

from pycluster.client.cluster import Cluster
from pycluster.client.connections.gevent_support import ThreadEvent, has_green_threads
from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.forks import check_fork, track_forks
from pycluster.client.patterns.drivers.deletion_queue import QUEUED, is_queued, replay_first
from pycluster.client.patterns.drivers.renewer import RENEWER, renewal_client
from pycluster.client.patterns.drivers.runners import BlockingRunner, Runner
from pycluster.client.patterns.steps.outages import OutagePolicy, is_available, record_failure
from pycluster.client.patterns.steps.steps import (
    CallLoader,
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

BACKGROUND_THREADS: Final = 4
BACKGROUND_JOBS_MAX: Final = 64
"""Maximum number of pending background jobs. Beyond that, callers do the work themselves."""


class BlockingDriver:
    """Executes steps for blocking callers. Thread-safe.

    Args:
        client: The client that sends the commands.
        replays_first: Whether a command first replays the queued deletion of its key.
    """

    def __init__(self, client: Cluster[Any], *, replays_first: bool = True) -> None:
        if not isinstance(client, Cluster):
            raise UsageError(f"expected a Cluster, got {type(client).__name__}")
        self.client, self.waiters = client, waiters_of(client, lambda: Waiters(ThreadEvent, client.options))
        # A subclass that overrides `run` must see every command.
        self._call = client._executor.call if type(client).run is Cluster.run else None
        self._timeout_ms, self._replays_first = client.options.timeout_ms, replays_first
        self._threads: ThreadPoolExecutor | None = None
        self._has_green_threads = False
        self._capacity = threading.BoundedSemaphore(BACKGROUND_JOBS_MAX)

    def run[R](
        self, steps: Steps[R], loader: Callable[[], Any] | None = None, hurry: RetryBudget | None = None
    ) -> R:
        """Run ``steps`` to completion and return their result.

        Args:
            steps: The pattern's generator.
            loader: The function that a :class:`~pycluster.client.patterns.steps.steps.CallLoader` step calls.
            hurry: Fail-fast limits for commands, for patterns that can work without the cluster.
        """
        if QUEUED and self._replays_first:
            steps = replay_first(self.client, steps)
        try:
            step = next(steps)
            while True:
                try:
                    if type(step) is Send:
                        reply = self.client.run(step.request, step.hurry or hurry)
                    elif type(step) is SendAll:
                        reply = self.client.run_each(step.requests, step.hurry or hurry)
                    else:
                        reply = self._execute(step, loader, hurry)
                except BaseException as exc:  # let the generator handle it and clean up
                    step = steps.throw(exc)
                else:
                    step = steps.send(reply)
        except StopIteration as stop:
            result: R = stop.value
            return result

    def send(self, args: tuple[Any, ...], fail_open: bool) -> Any:
        """Send an idempotent command without the cost of steps, and return its binary reply.

        With ``fail_open``, return None during an outage, like ``OutagePolicy.run_with_fallback``.
        """
        request: Request[Any] = Request(args, args[1], IDEMPOTENT, None, True)
        if QUEUED and is_queued(self.client, args[1]):
            return self.run(
                OutagePolicy(self.client.breaker, "allow" if fail_open else "raise").send(request)
            )
        call, timeout_ms = self._call, self._timeout_ms
        if not fail_open:
            return self.client.run(request) if call is None else call(request, timeout_ms)
        breaker = self.client.breaker
        try:
            if (
                (budget := breaker.budget) is NORMAL_BUDGET
                and call is not None
                and budget.limit_ms <= timeout_ms
            ):
                return call(request, budget.limit_ms, budget.retries_max)  # the breaker is closed
            if breaker.is_open and not self.run(is_available(breaker, args[1])):
                return None
            return self.client.run(request, breaker.budget)
        except ClusterError as exc:
            record_failure(breaker, args[1], exc)
            if not assess_failure(exc).falls_back:
                raise
            return None

    def runner(self, hurry: RetryBudget | None) -> Runner:
        """Return a runner for other threads and tasks."""
        return BlockingRunner(lambda steps: self.run(steps, hurry=hurry))

    def _execute(self, step: Step, loader: Callable[[], Any] | None, hurry: RetryBudget | None) -> Any:
        if isinstance(step, CallLoader):
            assert loader is not None
            renewal = step.renewal
            if renewal is None:
                return loader()
            try:
                RENEWER.start(
                    step,
                    lambda _: BlockingDriver(renewal_client(self.client)).run(renewal.steps(), hurry=hurry),
                    renewal.interval_ms,
                    renewal.first_ms,
                )
                return loader()
            finally:
                RENEWER.stop(step)
        if isinstance(step, WaitForEvent):
            return step.event.wait(step.timeout_ms / 1_000)
        if isinstance(step, Sleep):
            return time.sleep(step.duration_ms / 1_000)
        assert isinstance(step, RunInBackground)
        return self._submit(step, loader, hurry)

    # Background work runs only between `open` and `close`, so no thread outlives its owner.

    def open(self) -> None:
        """Start the background thread pool."""
        track_forks(self)
        self._threads = ThreadPoolExecutor(BACKGROUND_THREADS, thread_name_prefix="pycluster-cache")
        self._has_green_threads = has_green_threads()

    def reset_after_fork(self) -> None:
        """Replace the thread pool, whose threads, jobs and locks belong to the parent."""
        self._capacity = threading.BoundedSemaphore(BACKGROUND_JOBS_MAX)
        if self._threads is not None:
            self.open()

    def close(self) -> None:
        """Wait for running background jobs, and cancel those that have not started."""
        check_fork()
        threads, self._threads = self._threads, None
        if threads is not None:
            threads.shutdown(cancel_futures=True)

    def _submit(
        self, step: RunInBackground, loader: Callable[[], Any] | None, hurry: RetryBudget | None
    ) -> bool:
        check_fork()
        if self._threads is not None and self._has_green_threads != has_green_threads():
            self.open()  # a greenlet that waits on the old pool's native queue would freeze the process
        threads, capacity = self._threads, self._capacity
        if threads is None or not capacity.acquire(blocking=False):
            return False
        try:
            future = threads.submit(contextvars.copy_context().run, self.run, step.steps(), loader, hurry)
        except RuntimeError:  # the pool was shut down concurrently
            capacity.release()
            return False
        future.add_done_callback(lambda _: capacity.release())
        return True

"""The time limits of an async call, which tell a silent node from a delay in this process.

Each short wait for a node is a *step*. :mod:`~pycluster.client.silence` decides what counts as silence.
"""

from collections.abc import Awaitable, Callable, Iterable

import anyio

from pycluster.client import silence
from pycluster.client.address import Address
from pycluster.client.connections.silence import PoolSilence
from pycluster.client.errors import DeadlineExceededError
from pycluster.runtime.clock import monotonic_ms


class CallTimer(silence.Silence):
    """Limits the total duration of a call, and separately the silence of its node.

    Attributes:
        start_ms: The start of the call.
        end_ms: The deadline of the whole call.
        limit_ms: How long the node may be silent.
        block_ms: The part of ``limit_ms`` for which the commands may block on the server.
        progress_ms: When the request was sent, or when the node last made progress.
        spent_ms: The silence and backoff of earlier attempts.
        waited_ms: The length of all steps, including those that ended with progress.
        is_fail_fast: Whether the caller has a fallback, and so leaves a queue during an outage.
        pool_silence: Reports the steps to the callers that are queued for the same pool.
    """

    # Class-level defaults keep construction cheap.
    block_ms = 0
    spent_ms = 0
    waited_ms = 0
    is_fail_fast = False
    pool_silence: PoolSilence | None = None

    def __init__(self, now_ms: int, end_ms: int, limit_ms: int) -> None:
        self.start_ms = self.progress_ms = now_ms
        self.end_ms, self.limit_ms = end_ms, limit_ms

    @staticmethod
    def after(timeout_ms: int, block_ms: int = 0) -> CallTimer:
        """Return a timer whose deadline and limit are both ``timeout_ms``."""
        now_ms = monotonic_ms()
        timer = CallTimer(now_ms, now_ms + timeout_ms, max(1, timeout_ms))
        timer.block_ms = block_ms
        return timer

    @property
    def charged_ms(self) -> int:
        """All the time that the cluster, rather than this process, has cost the call."""
        return self.spent_ms + self.silent_ms

    def charge(self, duration_ms: int) -> None:
        """Deduct a backoff delay, or the silence during one attempt, from the limit of later attempts."""
        self.spent_ms += duration_ms
        self.limit_ms -= duration_ms

    def charge_for(self, attempts: Iterable[CallTimer]) -> None:
        """Charge the longest silence of concurrent attempts, each of which started with this timer's past."""
        self.charge(max((attempt.charged_ms - self.spent_ms for attempt in attempts), default=0))

    def retry_deadline_ms(self, now_ms: int) -> int:
        """Return the time after which no retry starts."""
        return min(self.end_ms, now_ms + max(0, self.limit_ms))

    def start_attempt(self, now_ms: int) -> None:
        """Start to wait for a connection or a reply. The silence of a failed attempt remains charged."""
        self.spent_ms += self.silent_ms
        self.record_progress(now_ms)

    def record_progress(self, now_ms: int) -> None:
        """End the current silence."""
        self.end_silence()
        self.progress_ms = now_ms

    def count_step(self, start_ms: int, due_ms: int, now_ms: int) -> int:
        """Count a step that has found no data, except for its part before the last progress."""
        return self.count_wait(max(start_ms, self.progress_ms), due_ms, now_ms, self.limit_ms)

    def step_ms(self, now_ms: int) -> int:
        """Return the length of the next step."""
        return silence.next_wait_ms(
            self.silent_ms,
            limit_ms=self.limit_ms,
            block_ms=self.block_ms,
            timeout_ms=self.end_ms - self.start_ms,
            left_ms=self.end_ms - now_ms,
        )

    def is_expired(self, now_ms: int) -> bool:
        """Return whether the call has reached its deadline, or the silence its limit."""
        return now_ms >= self.end_ms or self.silent_ms >= self.limit_ms

    @property
    def is_local(self) -> bool:
        """Whether a timeout would be local."""
        return silence.is_local(
            self.silent_ms,
            limit_ms=self.limit_ms,
            block_ms=self.block_ms,
            spent_ms=self.spent_ms,
            duration_ms=max(self.end_ms, monotonic_ms()) - self.start_ms,
        )

    def timeout_error(
        self, waited_for: str, address: Address | None, *, maybe_executed: bool = False
    ) -> DeadlineExceededError:
        """Return the error of an expired timer."""
        return DeadlineExceededError(
            waited_for, address, maybe_executed=maybe_executed, is_local=self.is_local
        )

    async def wait(self, wait: Callable[[], Awaitable[object]], is_ready: Callable[[], object]) -> bool:
        """Wait for the node. Return False if the timer expires first.

        Args:
            wait: Returns once the node has made progress. It is cancelled at the end of each step.
            is_ready: Checks for progress that the event loop has not reported yet.
        """
        while not self.is_expired(start_ms := monotonic_ms()):
            step_ms = self.step_ms(start_ms)
            with anyio.move_on_after(step_ms / 1_000) as step:
                await wait()
            has_progressed = not step.cancelled_caught or bool(is_ready())
            self.finish_step(start_ms, step_ms, has_progressed=has_progressed)
            if has_progressed:
                return True
        return False

    def finish_step(self, start_ms: int, step_ms: int, *, has_progressed: bool) -> None:
        """Record the outcome of a step that was planned to take ``step_ms``."""
        now_ms = monotonic_ms()
        if has_progressed:
            self.waited_ms += min(now_ms - start_ms, step_ms)
            self.record_progress(now_ms)
        else:
            self.waited_ms += (added_ms := self.count_step(start_ms, start_ms + step_ms, now_ms))
        if self.pool_silence is None:
            return
        if has_progressed or self.progress_ms > start_ms:
            self.pool_silence.record_progress(self.progress_ms)
        if not has_progressed:
            self.pool_silence.report(max(start_ms, self.progress_ms), added_ms, self.silent_ms)

"""The time limits of an async call, which tell a silent node from a delay in this process.

A node's silence is counted in steps. A step counts only if nothing has arrived by its end, and only for its
planned length. A blocked event loop or a suspended process therefore adds at most one step, even if the node
was suspended too, and a step is at most half of the limit.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import Final

import anyio

from pycluster.client.address import Address
from pycluster.client.connections.silence import PoolSilence
from pycluster.client.errors import DeadlineExceededError
from pycluster.runtime.clock import monotonic_ms

STEP_MS_MAX: Final = 500


class CallTimer:
    """Limits the total duration of a call, and separately the silence of its node.

    Attributes:
        end_ms: The deadline of the whole call.
        limit_ms: How long the node may be silent.
        progress_ms: When the request was sent, or when the node last made progress.
        silent_ms: The silence that has been counted since ``progress_ms``.
        spent_ms: The earlier silences and the backoff delays of the call.
        waited_ms: The length of all steps, including those that ended with progress.
        is_fail_fast: Whether the caller has a fallback, and so leaves a queue during an outage.
        pool_silence: Reports the steps to the callers that are queued for the same pool.
    """

    # Class-level defaults keep construction cheap.
    silent_ms = 0
    spent_ms = 0
    waited_ms = 0
    is_fail_fast = False
    pool_silence: PoolSilence | None = None

    def __init__(self, now_ms: int, end_ms: int, limit_ms: int) -> None:
        self.progress_ms, self.end_ms, self.limit_ms = now_ms, end_ms, limit_ms

    @staticmethod
    def after(timeout_ms: int) -> CallTimer:
        """Return a timer whose deadline and limit are both ``timeout_ms``."""
        now_ms = monotonic_ms()
        return CallTimer(now_ms, now_ms + timeout_ms, timeout_ms)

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

    def record_progress(self, now_ms: int) -> None:
        """End the current silence."""
        self.spent_ms += self.silent_ms
        self.silent_ms, self.progress_ms = 0, now_ms

    def count_silence(self, start_ms: int, end_ms: int) -> None:
        """Count a step, except for its part before the last progress."""
        self.silent_ms += max(0, end_ms - max(start_ms, self.progress_ms))

    def step_ms(self, now_ms: int) -> int:
        """Return the length of the next step."""
        return min(STEP_MS_MAX, self.limit_ms // 2 + 1, self.limit_ms - self.silent_ms, self.end_ms - now_ms)

    def is_expired(self, now_ms: int) -> bool:
        """Return whether the call has reached its deadline, or the silence its limit."""
        return now_ms >= self.end_ms or self.silent_ms >= self.limit_ms

    @property
    def is_local(self) -> bool:
        """Whether a timeout would be local, which it is unless the cluster has used most of the time.

        The whole limit cannot be required: if it equals the timeout, the deadline always comes first.
        """
        return self.spent_ms + 2 * self.silent_ms <= self.limit_ms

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
        end_ms = min(now_ms, start_ms + step_ms)
        self.waited_ms += end_ms - start_ms
        if has_progressed:
            self.record_progress(now_ms)
        else:
            self.count_silence(start_ms, end_ms)
        if self.pool_silence is not None:
            if self.silent_ms:
                self.pool_silence.count(max(start_ms, self.progress_ms), end_ms, self.silent_ms)
            else:
                self.pool_silence.record_progress(now_ms)

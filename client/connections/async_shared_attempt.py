"""Lets one task open a connection, or fetch the slot table, on behalf of all tasks that need it."""

from collections.abc import Awaitable, Callable
from typing import Final

import anyio

from pycluster.client.address import Address
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.errors import ClusterError, DeadlineExceededError
from pycluster.runtime.clock import monotonic_ms

RECHECK_MS_MIN: Final = 50
"""The shortest sleep of a waiting task. The attempt's silence grows only at the end of each of its steps."""


class _Attempt:
    """A running attempt.

    Attributes:
        timer: The timer of the task that makes the attempt.
        limit_ms: The timer's limit at the start.
        done: Set when the attempt finishes.
        error: The cluster's failure, or None if the attempt succeeded, was cancelled or timed out locally.
    """

    def __init__(self, timer: CallTimer) -> None:
        self.timer, self.limit_ms, self.done = timer, timer.limit_ms, anyio.Event()
        self.error: ClusterError | None = None


class SharedAttempt:
    """Runs one attempt at a time in an event loop. Waiting tasks share its silence and its failure.

    Args:
        waited_for: What the attempt provides, for error messages.
        address: The node involved, if any.
    """

    def __init__(self, waited_for: str, address: Address | None = None) -> None:
        self._waited_for, self._address = waited_for, address
        self._attempt: _Attempt | None = None

    @property
    def is_running(self) -> bool:
        """Whether a task is making an attempt."""
        return self._attempt is not None and not self._attempt.done.is_set()

    async def run[R](self, work: Callable[[], Awaitable[R]], timer: CallTimer) -> R | None:
        """Return the result of ``work``, which ``timer`` limits, or None after another task's attempt.

        The other task may have been cancelled, so the caller checks for the result and repeats the call.

        Raises:
            ClusterError: ``work`` has failed, or another task's attempt that was at least as patient.
            DeadlineExceededError: ``timer`` expired during another task's attempt.
        """
        if self._attempt is not None and self.is_running:
            await self._follow(self._attempt, timer)
            return None
        attempt = _Attempt(timer)
        try:
            return await self._lead(attempt, work)
        finally:
            attempt.done.set()  # a signal handler's exception can skip the cleanup in `_lead`

    async def _lead[R](self, attempt: _Attempt, work: Callable[[], Awaitable[R]]) -> R:
        try:
            self._attempt = attempt
            return await work()
        except ClusterError as exc:
            if not (isinstance(exc, DeadlineExceededError) and exc.is_local):
                attempt.error = exc
            raise
        finally:
            self._attempt = None
            attempt.done.set()

    async def _follow(self, attempt: _Attempt, timer: CallTimer) -> None:
        timer.start_attempt(monotonic_ms())
        while not attempt.done.is_set():
            now_ms = monotonic_ms()
            if timer.is_expired(now_ms):
                raise timer.timeout_error(self._waited_for, self._address)
            sleep_ms = min(max(timer.limit_ms - timer.silent_ms, RECHECK_MS_MIN), timer.end_ms - now_ms)
            with anyio.move_on_after(sleep_ms / 1_000):
                await attempt.done.wait()
            timer.silent_ms = min(attempt.timer.silent_ms, monotonic_ms() - timer.progress_ms)
        if attempt.error is not None and (attempt.limit_ms >= timer.limit_ms or not timer.silent_ms):
            raise attempt.error

"""The two limits of a call: how long a node may be silent, and when the call ends.

A node's silence counts from the moment that a request has left this process, and restarts whenever a transfer
makes progress. All other time, such as a wait for a connection or for the GIL, counts only towards the end.

:mod:`~pycluster.client.silence` decides what counts as silence.
"""

import attrs

from pycluster.client import silence
from pycluster.client.address import Address
from pycluster.client.errors import DeadlineExceededError
from pycluster.runtime import clock


@attrs.define(eq=False)
class TimeLimit:
    """The limits of a call, or of one of its steps. Treat it as immutable.

    Attributes:
        start_ms: The start of the call.
        silence_ms: How long a node may be silent.
        end_ms: The time at which the call's timeout expires.
        is_fail_fast: Whether the caller has a fallback, and so leaves a queue during an outage.
        block_ms: The part of ``silence_ms`` for which the commands themselves may block.
        spent_ms: The silence and backoff of earlier steps.
    """

    start_ms: int
    silence_ms: int
    end_ms: int
    is_fail_fast: bool = False
    block_ms: int = 0
    spent_ms: int = 0

    @classmethod
    def until(cls, end_ms: int) -> TimeLimit:
        """Like :meth:`within`, with a deadline."""
        return cls.within(end_ms - clock.monotonic_ms())

    @classmethod
    def within(cls, timeout_ms: int, block_ms: int = 0) -> TimeLimit:
        """Return a limit that starts now, and lets a node be silent until the timeout."""
        now_ms = clock.monotonic_ms()
        return cls(now_ms, max(1, timeout_ms), now_ms + timeout_ms, block_ms=block_ms)

    def deadline_ms(self, since_ms: int) -> int:
        """Return when to stop waiting for a node that has been silent since ``since_ms``."""
        return min(since_ms + self.silence_ms, self.end_ms)

    def next_wait_ms(self, silent_ms: int, now_ms: int) -> int:
        """Return how long to wait next for a node that has been silent for ``silent_ms``.

        If the result is not positive, check the socket a last time.
        """
        return silence.next_wait_ms(
            silent_ms,
            limit_ms=self.silence_ms,
            block_ms=self.block_ms,
            timeout_ms=self.end_ms - self.start_ms,
            left_ms=self.end_ms - now_ms,
        )

    def for_step(self, silence_ms: int, block_ms: int = 0) -> TimeLimit:
        """Return the limit of a step that tolerates another length of silence."""
        return TimeLimit(
            self.start_ms, max(1, silence_ms), self.end_ms, self.is_fail_fast, block_ms, self.spent_ms
        )

    def after_silence(self, silent_ms: int) -> TimeLimit:
        """Return the limit that remains after ``silent_ms`` of silence or backoff."""
        silence_ms, spent_ms = max(1, self.silence_ms - silent_ms), self.spent_ms + silent_ms
        return TimeLimit(self.start_ms, silence_ms, self.end_ms, self.is_fail_fast, self.block_ms, spent_ms)

    def is_local(self, silent_ms: int) -> bool:
        """Return whether a timeout after ``silent_ms`` of silence is local."""
        return silence.is_local(
            silent_ms,
            limit_ms=self.silence_ms,
            block_ms=self.block_ms,
            spent_ms=self.spent_ms,
            duration_ms=max(self.end_ms, clock.monotonic_ms()) - self.start_ms,
        )

    def timeout_error(
        self, waited_for: str, address: Address | None, silent_ms: int, *, maybe_executed: bool
    ) -> DeadlineExceededError:
        """Return the error of a wait that has timed out after ``silent_ms`` of silence."""
        is_local = self.is_local(silent_ms)
        error = DeadlineExceededError(waited_for, address, maybe_executed=maybe_executed, is_local=is_local)
        error._silent_ms = max(0, silent_ms)
        return error

"""Decides what counts as a node's silence, for every wait of both clients. This module does no I/O.

A client waits for a node in short waits, and adds up those that found no data. A wait that ends late shows
that this process has stalled. The cause may be a pause of the whole machine, which stops the node too, so
the first stall of each silence counts nothing. Repeated stalls mean a busy process, which must still detect
an outage. Each of them counts, but for at most half of the limit.
"""

from typing import Final

SHORT_WAIT_MS: Final = 200
LONG_WAIT_MS: Final = 1_000
"""The length of each wait while a command may still block on the server for this long."""
WAITS_PER_LIMIT: Final = 4
"""A pause that ends within a wait goes unnoticed, so one wait is only this fraction of a short limit."""
STALL_MS_MIN: Final = 100
"""A wait that ends later than planned by this much has stalled."""


class Silence:
    """The silence of a node since its last progress.

    Attributes:
        silent_ms: The silence that has been counted.
        has_stalled: Whether a stall has been discounted.
    """

    # Class-level defaults keep construction cheap.
    silent_ms = 0
    has_stalled = False

    def count_wait(self, start_ms: int, due_ms: int, now_ms: int, limit_ms: int) -> int:
        """Count a wait that has found no data, and return the silence that it adds.

        Args:
            start_ms: The start of the wait.
            due_ms: Its planned end.
            now_ms: Its actual end.
            limit_ms: How long the node may be silent.
        """
        added_ms = now_ms - start_ms
        if now_ms - max(start_ms, due_ms) >= STALL_MS_MIN:
            added_ms = min(added_ms, max(1, limit_ms // 2)) if self.has_stalled else 0
            self.has_stalled = True
        self.silent_ms += added_ms
        return added_ms

    def end_silence(self) -> None:
        """Restart the count, because the node has made progress."""
        self.silent_ms, self.has_stalled = 0, False


def next_wait_ms(silent_ms: int, *, limit_ms: int, block_ms: int, timeout_ms: int, left_ms: int) -> int:
    """Return the length of the next wait, which is not positive if the limit or the call has expired.

    Args:
        silent_ms: How long the node has been silent.
        limit_ms: How long it may be silent.
        block_ms: The part of ``limit_ms`` for which the commands may block on the server.
        timeout_ms: The time from the start of the call to its deadline.
        left_ms: The time from now to that deadline.
    """
    if block_ms - silent_ms >= LONG_WAIT_MS:
        wait_ms = LONG_WAIT_MS
    else:
        wait_ms = min(SHORT_WAIT_MS, min(limit_ms, timeout_ms) // WAITS_PER_LIMIT + 1)
    return min(wait_ms, limit_ms - silent_ms, left_ms)


def is_local(silent_ms: int, *, limit_ms: int, block_ms: int, spent_ms: int, duration_ms: int) -> bool:
    """Return whether a timeout is local, and therefore no sign of an outage.

    It is if the deadline has cut the wait short, unless nodes were silent for most of the call. The whole
    limit cannot be required: if it equals the timeout, the deadline always comes first.

    Args:
        silent_ms: How long the node has been silent.
        limit_ms: How long it may be silent.
        block_ms: The part of ``limit_ms`` for which the commands may block on the server.
        spent_ms: The silence and backoff of the call's earlier attempts.
        duration_ms: The call's timeout, or its actual duration if a stall has made that longer.
    """
    return silent_ms < limit_ms and spent_ms + silent_ms < max(1, (duration_ms + block_ms) // 2)

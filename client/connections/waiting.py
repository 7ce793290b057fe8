"""The blocking client's wait for nodes, which measures their silence."""

import socket
from collections.abc import Sequence

from pycluster.client.connections import tcp
from pycluster.client.connections.readiness import wait_ready
from pycluster.client.connections.silence import PoolSilence
from pycluster.client.silence import LONG_WAIT_MS, Silence
from pycluster.client.time_limit import TimeLimit
from pycluster.runtime import clock


class NodeWait(Silence):
    """A wait for one node, which lasts until a socket is ready.

    Args:
        interests: The sockets and their events; see :func:`wait_ready`.
        pool_silence: Receives the node's silence.
        sock: The socket whose send queue shows the progress of an upload, if any.

    Attributes:
        events: The events that have occurred, or 0.
        is_expired: Whether the limit has expired, and a last check has found no events.
    """

    # Class-level defaults keep construction cheap.
    events = 0
    is_expired = False
    _queued_bytes = 0

    def __init__(
        self, interests: dict[int, int], pool_silence: PoolSilence, sock: socket.socket | None = None
    ) -> None:
        self.interests, self._pool_silence, self._socket = interests, pool_silence, sock

    def count_silence(self, start_ms: int, due_ms: int, now_ms: int, limit: TimeLimit) -> None:
        """Count a short wait that has found no events."""
        previous_bytes = self._queued_bytes
        self._queued_bytes = 0 if self._socket is None else tcp.unacknowledged_bytes(self._socket)
        if self._queued_bytes < previous_bytes:  # the node is still receiving the commands
            self.end_silence()
            self._pool_silence.record_progress(now_ms)
            return
        added_ms = self.count_wait(start_ms, due_ms, now_ms, limit.silence_ms)
        if self.silent_ms > limit.block_ms:
            self._pool_silence.report(start_ms, added_ms, self.silent_ms - limit.block_ms)


def wait_briefly(waits: Sequence[NodeWait], limit: TimeLimit, wait_ms_max: int = LONG_WAIT_MS) -> None:
    """Make one short wait for any of the nodes, and record its outcome in each of ``waits``."""
    start_ms = clock.monotonic_ms()
    interests: dict[int, int] = {}
    for wait in waits:
        interests |= wait.interests
        wait_ms_max = min(wait_ms_max, limit.next_wait_ms(wait.silent_ms, start_ms))
    ready = dict(wait_ready(interests, wait_ms_max))
    for wait in waits:
        wait.events = 0
        for descriptor in wait.interests:
            wait.events |= ready.get(descriptor, 0)
        if wait_ms_max <= 0:
            wait.is_expired = not wait.events and limit.next_wait_ms(wait.silent_ms, start_ms) <= 0
        elif not ready:
            wait.count_silence(start_ms, start_ms + wait_ms_max, clock.monotonic_ms(), limit)

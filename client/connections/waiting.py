"""The blocking client's wait for nodes, which measures their silence."""

import socket
from collections.abc import Sequence

from pycluster.client.connections import tcp
from pycluster.client.connections.readiness import wait_ready
from pycluster.client.connections.silence import PoolSilence
from pycluster.client.time_limit import LONG_WAIT_MS, TimeLimit
from pycluster.runtime import clock


class NodeWait:
    """A wait for one node, which lasts until a socket is ready.

    Args:
        interests: The sockets and their events; see :func:`wait_ready`.
        pool_silence: Receives the node's silence.
        sock: The socket whose send queue shows the progress of an upload, if any.

    Attributes:
        events: The events that have occurred, or 0.
        silent_ms: How long the node has been silent.
        is_expired: Whether the limit has expired, and a last check has found no events.
    """

    # Class-level defaults keep construction cheap.
    events = 0
    silent_ms = 0
    is_expired = False
    _queued_bytes = 0

    def __init__(
        self, interests: dict[int, int], pool_silence: PoolSilence, sock: socket.socket | None = None
    ) -> None:
        self.interests, self._pool_silence, self._socket = interests, pool_silence, sock

    def count_silence(self, start_ms: int, wait_ms: int, block_ms: int) -> None:
        """Count a short wait that has found no events. The commands may block for ``block_ms``."""
        previous_bytes = self._queued_bytes
        self._queued_bytes = 0 if self._socket is None else tcp.unacknowledged_bytes(self._socket)
        if self._queued_bytes < previous_bytes:  # the node is still receiving the commands
            self.silent_ms = 0
            self._pool_silence.record_progress(start_ms + wait_ms)
            return
        self.silent_ms += wait_ms
        if self.silent_ms > block_ms:
            self._pool_silence.count(start_ms, start_ms + wait_ms, self.silent_ms - block_ms)


def wait_briefly(waits: Sequence[NodeWait], limit: TimeLimit, wait_ms_max: int = LONG_WAIT_MS) -> None:
    """Make one short wait for any of the nodes, and record its outcome in each of ``waits``."""
    start_ms = clock.monotonic_ms()
    interests: dict[int, int] = {}
    for wait in waits:
        interests |= wait.interests
        wait_ms_max = min(wait_ms_max, limit.next_wait_ms(wait.silent_ms, start_ms))
    ready = wait_ready(interests, wait_ms_max)
    for wait in waits:
        wait.events = 0
        for descriptor, events in ready:
            if descriptor in wait.interests:
                wait.events |= events
        if wait_ms_max <= 0:
            wait.is_expired = not wait.events and limit.next_wait_ms(wait.silent_ms, start_ms) <= 0
        elif not ready:
            wait.count_silence(start_ms, wait_ms_max, limit.block_ms)

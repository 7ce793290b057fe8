"""A bounded send queue of published messages for one receiver."""

import logging
from collections import deque
from collections.abc import Iterable

import trio

from pycluster.cluster.pubsub.frames import GAP_NOTICE
from pycluster.runtime.limited_log import LimitedLog

log = logging.getLogger(__name__)

QUEUE_BYTES_MAX = 64 << 20
"""Further messages are dropped while more than this many bytes are queued."""
CHUNK_BYTES = 128 << 10
"""The maximum number of bytes sent at once, unless a single batch is larger."""


class MessageQueue:
    """A FIFO of message batches, each addressed to a set of nodes behind the receiver.

    The nodes of a dropped batch get a gap notice instead, so that they disconnect their subscribers.

    Args:
        name: The receiver's name in log messages.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._batches: deque[tuple[tuple[str, ...], bytes]] = deque()
        self._bytes = 0
        self._gaps: set[str] = set()
        self._wakeup = trio.Event()
        self._limited_log = LimitedLog(log)

    @property
    def is_empty(self) -> bool:
        """Whether no batch and no gap notice is queued."""
        return not self._batches and not self._gaps

    def put(self, node_ids: tuple[str, ...], messages: bytes) -> None:
        """Enqueue a batch of complete messages, or drop it if the queue is full."""
        if self._bytes > QUEUE_BYTES_MAX:
            self._limited_log.warning(
                "dropping pub/sub messages for %s, whose subscribers will be disconnected: "
                "%d bytes are already queued",
                self._name,
                self._bytes,
            )
            self.report_gap(node_ids)
            return
        self._batches.append((node_ids, messages))
        self._bytes += len(messages)
        self._wakeup.set()

    def report_gap(self, node_ids: Iterable[str]) -> None:
        """Queue a gap notice for these nodes, ahead of the batches."""
        self._gaps.update(node_ids)
        self._wakeup.set()

    def drop_batches(self) -> None:
        """Replace all queued batches by a gap notice."""
        while self._batches:
            self.report_gap(self._batches.pop()[0])
        self._bytes = 0

    async def take(self) -> tuple[tuple[str, ...], bytes]:
        """Wait for messages, then dequeue consecutive batches for the same nodes, up to `CHUNK_BYTES`."""
        while self.is_empty:
            self._wakeup = trio.Event()
            await self._wakeup.wait()
        if self._gaps:
            gaps, self._gaps = self._gaps, set()
            return tuple(gaps), GAP_NOTICE
        node_ids, first = self._batches.popleft()
        pieces, pieces_bytes = [first], len(first)
        while self._batches and self._batches[0][0] == node_ids:
            if pieces_bytes + len(self._batches[0][1]) > CHUNK_BYTES:
                break
            pieces.append(self._batches.popleft()[1])
            pieces_bytes += len(pieces[-1])
        self._bytes -= pieces_bytes
        return node_ids, b"".join(pieces)

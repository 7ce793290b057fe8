"""A bounded send queue of published messages for one receiver."""

import logging
from collections import deque

import trio

from pycluster.runtime.limited_log import LimitedLog

log = logging.getLogger(__name__)

QUEUE_BYTES_MAX = 64 << 20
"""Further messages are dropped while more than this many bytes are queued."""
CHUNK_BYTES = 128 << 10
"""The maximum number of bytes sent at once, unless a single batch is larger."""


class MessageQueue:
    """A FIFO of message batches, each addressed to a set of nodes behind the receiver.

    Args:
        name: The receiver's name in log messages.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._batches: deque[tuple[tuple[str, ...], bytes]] = deque()
        self._bytes = 0
        self._wakeup = trio.Event()
        self._limited_log = LimitedLog(log)

    def put(self, node_ids: tuple[str, ...], messages: bytes) -> None:
        """Enqueue a batch of complete messages, or drop it if the queue is full."""
        if self._bytes > QUEUE_BYTES_MAX:
            self._limited_log.warning(
                "dropping pub/sub messages for %s: %d bytes are already queued", self._name, self._bytes
            )
            return
        self._batches.append((node_ids, messages))
        self._bytes += len(messages)
        self._wakeup.set()

    async def take(self) -> tuple[tuple[str, ...], bytes]:
        """Wait for messages, then dequeue consecutive batches for the same nodes, up to `CHUNK_BYTES`."""
        while not self._batches:
            self._wakeup = trio.Event()
            await self._wakeup.wait()
        node_ids, first = self._batches.popleft()
        pieces, pieces_bytes = [first], len(first)
        while self._batches and self._batches[0][0] == node_ids:
            if pieces_bytes + len(self._batches[0][1]) > CHUNK_BYTES:
                break
            pieces.append(self._batches.popleft()[1])
            pieces_bytes += len(pieces[-1])
        self._bytes -= pieces_bytes
        return node_ids, b"".join(pieces)

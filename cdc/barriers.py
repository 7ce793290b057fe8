"""Wakes the follower when a client requests an immediate heartbeat."""

import logging
import os
import threading
import time
from typing import Any, Final

from pycluster.client import Cluster, ClusterError
from pycluster.client.patterns.steps.steps import blocking_request

log = logging.getLogger(__name__)

BLOCK_MS: Final = 1_000
RETRY_DELAY_S: Final = 0.2
CLOCK_TICK_S: Final = 0.001
"""A barrier needs a heartbeat whose reference time is at least one millisecond later than its own."""


class BarrierListener:
    """A thread that reads the stream of barriers until the process exits.

    It reads again only after the follower has taken the last request, so any number of barriers costs one
    read per heartbeat. A barrier that arrives meanwhile stays in the stream, and causes another heartbeat.

    Attributes:
        descriptor: Readable while a request has not been taken.
    """

    def __init__(self, client: Cluster[Any], key: str) -> None:
        self._client, self._key = client, key
        self.descriptor = os.eventfd(0)
        self._taken = threading.Semaphore(0)
        threading.Thread(target=self._run, name="barriers", daemon=True).start()

    def take(self) -> None:
        """Consume the request. Call it when `descriptor` is readable, before the heartbeat begins."""
        os.eventfd_read(self.descriptor)
        self._taken.release()

    def _run(self) -> None:
        last_id, has_failed = b"0", False
        while True:
            args = ("XREAD", "BLOCK", BLOCK_MS, "STREAMS", self._key, last_id)
            try:
                reply = self._client.run(blocking_request(*args, key=self._key, block_ms=BLOCK_MS))
            except ClusterError as exc:
                if not has_failed:
                    log.warning("barriers wait for periodic heartbeats, because XREAD failed: %s", exc)
                last_id, has_failed = b"0", True  # after a failover, new entries may have lower IDs
                time.sleep(RETRY_DELAY_S)
                continue
            has_failed = False
            for _key, entries in reply.items() if isinstance(reply, dict) else reply or ():
                last_id = entries[-1][0]
                time.sleep(CLOCK_TICK_S)
                os.eventfd_write(self.descriptor, 1)
                self._taken.acquire()

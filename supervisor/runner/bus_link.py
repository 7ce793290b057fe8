"""Notifies the bus when node incarnations start and exit.

The connection may break and the bus may restart at any time. So each new connection first sends the full
current state, one message per node, followed by every change as it happens.
"""

import logging
from collections.abc import Callable
from pathlib import Path

import trio

from pycluster.cluster.messages.local import NodeExited, NodeStarted, encode
from pycluster.runtime.backoff import ExponentialBackoff
from pycluster.runtime.frames import FrameError, FrameStream

log = logging.getLogger(__name__)

RECONNECT_DELAY_INITIAL_S = 0.005
RECONNECT_DELAY_MAX_S = 0.05


class BusLink:
    """Reports node starts and exits to the bus, retaining the latest report for each node."""

    def __init__(self, socket_path: Path, on_connect: Callable[[], None]) -> None:
        """`on_connect` is called each time a connection to the bus is established."""
        self._path = socket_path
        self._on_connect = on_connect
        self._latest: dict[str, NodeStarted | NodeExited] = {}
        self._unsent: dict[str, None] = {}
        self._wake = trio.Event()

    def report(self, message: NodeStarted | NodeExited) -> None:
        """Report that an incarnation of a node has started or exited."""
        self._latest[message.node_id] = message
        self._unsent[message.node_id] = None
        self._wake.set()

    def forget(self, node_id: str) -> None:
        """Stop reporting a node that has left the cluster and is no longer known to the bus."""
        self._latest.pop(node_id, None)
        self._unsent.pop(node_id, None)

    async def run(self) -> None:
        """Maintain the connection until cancelled."""
        backoff = ExponentialBackoff(RECONNECT_DELAY_INITIAL_S, RECONNECT_DELAY_MAX_S)
        while True:
            try:
                stream = FrameStream(await trio.open_unix_socket(self._path))
            except OSError:
                await trio.sleep(backoff.next_delay())
                continue
            backoff.reset()
            self._on_connect()
            self._unsent = dict.fromkeys(self._latest)
            async with stream, trio.open_nursery() as tasks:
                tasks.start_soon(self._read_until_closed, stream, tasks.cancel_scope)
                tasks.start_soon(self._write, stream, tasks.cancel_scope)

    async def _write(self, stream: FrameStream, scope: trio.CancelScope) -> None:
        try:
            while True:
                while self._unsent:
                    node_id = next(iter(self._unsent))
                    del self._unsent[node_id]
                    await stream.send(encode(self._latest[node_id]))
                self._wake = trio.Event()
                await self._wake.wait()
        except (trio.BrokenResourceError, trio.ClosedResourceError) as exc:
            log.info("lost the connection to the bus: %s", exc)
            scope.cancel()

    async def _read_until_closed(self, stream: FrameStream, scope: trio.CancelScope) -> None:
        try:
            while (message := await stream.receive()) is not None:
                log.debug("received from the bus: %s", message.get("t"))
        except (trio.BrokenResourceError, FrameError) as exc:
            log.info("lost the connection to the bus: %s", exc)
        scope.cancel()

"""Saves the latest view in the node's directory, for recovery if the bus loses its state."""

import logging
from collections.abc import Callable
from pathlib import Path

import trio

from pycluster.cluster.messages.cached_view import CachedView
from pycluster.cluster.view import ClusterView
from pycluster.shared_state.view_file import save_view

log = logging.getLogger(__name__)

DELAY_PER_NODE_PAIR_MS = 0.2
"""The delay between writes, multiplied by the square of the node count. Every node writes a view of all
nodes, so this bounds a host's I/O during startup for any cluster size.
"""
DELAY_MS_MIN = 150
"""Without a minimum delay, the writes would compete with the rest of a failover for CPU time."""
DELAY_MS_MAX = 10_000


class ViewSaver:
    """Writes views one at a time in a thread, so that a slow disk does not delay requests.

    `save_origin` runs before each write, and persists the node's moves between shards.
    """

    def __init__(self, directory: Path, save_origin: Callable[[], None]) -> None:
        self._directory = directory
        self._save_origin = save_origin
        self._saved_epoch = -1
        self._newest: CachedView | None = None
        self._wake = trio.Event()

    def schedule_save(self, view: CachedView) -> None:
        """Schedule a write of the latest view, unless only node health has changed."""
        if view.current_epoch != self._saved_epoch:
            self._newest = view
            self._wake.set()

    async def run(self) -> None:
        """Write views until cancelled, then flush the latest one."""
        try:
            while True:
                await self._wake.wait()
                nodes_count = 0 if self._newest is None else self._newest.node_count
                await trio.sleep(
                    min(max(DELAY_PER_NODE_PAIR_MS * nodes_count**2, DELAY_MS_MIN), DELAY_MS_MAX) / 1_000
                )
                self._wake = trio.Event()
                if self._newest is not None:
                    await trio.to_thread.run_sync(self._write, self._newest.view)
        finally:
            if self._newest is not None and self._newest.current_epoch != self._saved_epoch:
                self._write(self._newest.view)

    def _write(self, view: ClusterView) -> None:
        self._save_origin()
        try:
            save_view(self._directory, view)
        except OSError as exc:
            log.warning("cannot save the cluster view: %s", exc)
        self._saved_epoch = view.current_epoch

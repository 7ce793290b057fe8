"""Writes the newest view to the node's directory, where it helps if the bus loses its state."""

import logging
from pathlib import Path

import trio

from pycluster.cluster.messages.known_view import KnownView
from pycluster.cluster.view import ClusterView
from pycluster.files.view_file import save_view

log = logging.getLogger(__name__)

PAUSE_MS = 0.2
"""The pause between two writes, for each pair of nodes: all nodes write, and each view contains all nodes. So
the cost for a host is limited while a cluster of any size starts."""
PAUSE_MS_MIN = 30
"""Clients of a new owner come first: all nodes of a host would write just while these look for it."""
PAUSE_MS_MAX = 10_000


class ViewKeeper:
    """Writes views one at a time, in a thread: a slow disk delays no request."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._kept_epoch = -1
        self._newest: KnownView | None = None
        self._wake = trio.Event()

    def keep(self, known: KnownView) -> None:
        """Set the newest view; one in which only the health of nodes differs is not worth a write."""
        if known.current_epoch != self._kept_epoch:
            self._newest = known
            self._wake.set()

    async def run(self) -> None:
        """Write views until cancelled, and the newest one then."""
        try:
            while True:
                await self._wake.wait()
                nodes_count = 0 if self._newest is None else self._newest.nodes_count
                await trio.sleep(min(max(PAUSE_MS * nodes_count**2, PAUSE_MS_MIN), PAUSE_MS_MAX) / 1_000)
                self._wake = trio.Event()
                if self._newest is not None:
                    await trio.to_thread.run_sync(self._write, self._newest.view)
        finally:
            if self._newest is not None and self._newest.current_epoch != self._kept_epoch:
                self._write(self._newest.view)

    def _write(self, view: ClusterView) -> None:
        try:
            save_view(self._directory, view)
        except OSError as exc:
            log.warning("cannot keep the view of the cluster: %s", exc)
        self._kept_epoch = view.current_epoch

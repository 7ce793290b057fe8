"""Follows the backfills of this node's search indexes, so that planned steps can wait for them."""

from collections.abc import Callable

import trio

from pycluster.cluster.messages.backfills import Backfill
from pycluster.node._engine import Engine
from pycluster.runtime.parsing.backfills import parse_backfills

POLL_INTERVAL_S = 0.05
STALL_POLLS = 100
"""A backfill has stalled after this many polls without progress. Unlike a timeout, a count of polls excludes
the time for which the process was suspended.
"""


class BackfillMonitor:
    """Reads the progress of the backfills. :meth:`run` polls it once :meth:`read` has found one."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._slices: list[int] = []
        self._idle_polls = 0
        self._found = trio.Event()

    def read(self) -> Backfill | None:
        """Return the current state, or None if all indexes are complete."""
        indexes = parse_backfills(self._engine.info("modules"))
        slices = [each.slices for each in indexes]
        if slices != self._slices:
            self._slices, self._idle_polls = slices, 0
        if not indexes:
            return None
        self._found.set()
        return Backfill(
            index_ids=tuple(each.index_id for each in indexes),
            percent=min(each.percent for each in indexes),
            is_rebuild=any(each.is_rebuild for each in indexes),
            is_stalled=self._idle_polls >= STALL_POLLS,
        )

    async def run(self, on_change: Callable[[], None]) -> None:
        """Call `on_change` whenever a backfill has advanced, stalled or ended, until cancelled."""
        while True:
            await self._found.wait()
            reported = None
            while (backfill := self.read()) is not None:
                if reported != (reported := backfill):
                    on_change()
                await trio.sleep(POLL_INTERVAL_S)
                self._idle_polls += 1
            self._found = trio.Event()
            on_change()

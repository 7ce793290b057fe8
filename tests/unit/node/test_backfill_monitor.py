"""A node reports the progress, the stall and the end of its backfills."""

import trio
import trio.testing

from pycluster.cluster.messages.backfills import Backfill
from pycluster.node.replication.backfill_monitor import POLL_INTERVAL_S, STALL_POLLS, BackfillMonitor

STALL_S = POLL_INTERVAL_S * STALL_POLLS


class FakeEngine:
    def __init__(self) -> None:
        self.fields: dict[str, str] = {}

    def info(self, *sections: str) -> dict[str, str]:
        return self.fields


async def test_backfill_stalls_only_if_no_slice_runs(autojump_clock: trio.testing.MockClock) -> None:
    engine, reports = FakeEngine(), []
    monitor = BackfillMonitor(engine)  # type: ignore[arg-type]
    async with trio.open_nursery() as tasks:
        tasks.start_soon(monitor.run, lambda: reports.append(monitor.read()))
        # The percentage stays constant while one large slot is scanned.
        for slices, duration_s in enumerate([STALL_S / 2] * 4 + [2 * STALL_S, 1]):
            engine.fields = {"search_backfill0": f"id=7,percent=3,slices={slices},rebuild=1"}
            monitor.read()
            await trio.sleep(duration_s)
        engine.fields = {}
        await trio.sleep(1)
        tasks.cancel_scope.cancel()
    running, stalled = (
        Backfill(index_ids=(7,), percent=3, is_rebuild=True, is_stalled=each) for each in (False, True)
    )
    assert reports == [running, stalled, running, None]

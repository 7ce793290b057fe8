"""Looks at the cluster for the console: every two seconds while somebody reads, and else for the charts."""

import logging
from collections import deque
from collections.abc import Mapping
from typing import Any

import attrs
import trio

from pycluster.cluster.view import Role
from pycluster.runtime import clock
from pycluster.runtime.limited_log import LimitedLog
from pycluster.supervisor.console.lists import ListsQuestion, big_keys, hot_keys, slow_calls
from pycluster.supervisor.console.timeline import STEP_S, Timeline, point_between
from pycluster.supervisor.console.trouble import troubles
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.figures.gathering import UNREADABLE, Gathered, Gatherer
from pycluster.supervisor.figures.node_figures import FiguresQuestion, NodeFigures
from pycluster.supervisor.figures.overview import overview
from pycluster.supervisor.look.happenings import Happening
from pycluster.supervisor.look.news import News

log = logging.getLogger(__name__)

LOOK_S = 2.0
FIRST_LOOK_S = 0.5
"""Between the two looks that the first figures need."""
READ_S = 10.0
"""Who has not asked for so long reads no more."""
NODE_TIMEOUT_S = 1.0
EVENTS_KEPT = 50
LISTS_MS = 5_000
"""How old the lists may be."""


class Watch:
    """Knows what the page shows.

    Args:
        directory: The cluster's on this host.
    """

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory
        self._figures = Gatherer(directory, FiguresQuestion.brief, timeout_s=NODE_TIMEOUT_S, asks_others=True)
        self._lists = Gatherer(directory, ListsQuestion, timeout_s=NODE_TIMEOUT_S, asks_others=True)
        self._news = News(directory)
        self._events: deque[Happening] = deque(maxlen=EVENTS_KEPT)
        self._timeline = Timeline()
        self._before: tuple[float, Mapping[str, NodeFigures]] | None = None
        self._point_before: tuple[float, Mapping[str, NodeFigures]] | None = None
        self._seen: dict[str, Any] = {}
        self._has_seen = trio.Event()
        self._read_s = float("-inf")
        self._reader = trio.Event()
        self._asking = trio.Lock()
        self._listed: tuple[int, dict[str, Any]] = (-LISTS_MS, {})
        self._complaints = LimitedLog(log)

    async def run(self) -> None:
        """Look again and again, until cancelled."""
        while True:
            try:
                await self._look()
            except SupervisorError as exc:
                self._complaints.warning("cannot look at the cluster: %s", exc)
            except UNREADABLE as exc:
                # The same process answers `/ready`, which must not depend on what a node says.
                self._complaints.warning("cannot read what the nodes say: %r", exc)
            if not self._has_seen.is_set():
                await trio.sleep(FIRST_LOOK_S)
                continue
            if trio.current_time() - self._read_s < READ_S:
                await trio.sleep(LOOK_S)
            else:
                self._reader = trio.Event()
                with trio.move_on_after(STEP_S):
                    await self._reader.wait()

    async def latest(self) -> dict[str, Any]:
        """What is known of nodes, events and the last hour."""
        self._read_s = trio.current_time()
        self._reader.set()
        await self._has_seen.wait()
        return {
            **self._seen,
            "now_ms": clock.unix_ms(),
            "step_s": STEP_S,
            "points": self._timeline.to_plain(),
        }

    async def lists(self) -> dict[str, Any]:
        """The slow log, and the hot and big keys."""
        async with self._asking:
            asked_ms, known = self._listed
            if clock.monotonic_ms() - asked_ms >= LISTS_MS:
                now = await self._lists.look()
                known = {"slow": slow_calls(now), "hot": hot_keys(now), "big": big_keys(now)}
                self._listed = clock.monotonic_ms(), known
            return known

    async def _look(self) -> None:
        now, looked_s = await self._figures.look(), trio.current_time()
        self._events.extend(await self._news.look())
        figures = {each.plan.node_id: each.figures for each in now.answers if each.figures}
        before, self._before = self._before, (looked_s, figures)
        if before is None:
            self._point_before = self._before
            if figures:
                return
            # Where nobody answers, a second look has no more to say.
            before = self._before
        seen = overview(before[1], now, looked_s - before[0])
        has_supervisor = adoption.living_supervisor(self._directory) is not None
        problems = list(troubles(seen, has_supervisor=has_supervisor))
        self._seen = {
            **seen.to_plain(),
            "state": "degraded" if problems and seen.state == "ok" else seen.state,
            "troubles": problems,
            "slots_of": _slots_of(now),
            "events": [
                attrs.asdict(each, filter=attrs.filters.exclude("passage")) for each in reversed(self._events)
            ],
        }
        self._has_seen.set()
        point_s, point_figures = self._point_before or before
        if looked_s - point_s >= STEP_S:
            unix_s = clock.unix_ms() // 1_000
            self._timeline.add(point_between(point_figures, now, looked_s - point_s, unix_s=unix_s))
            self._point_before = self._before


def _slots_of(now: Gathered[NodeFigures]) -> dict[str, str]:
    """The slots of each shard, as ranges."""
    records = [each.record for each in now.bus.nodes] if now.bus else []
    return {each.shard_id: " ".join(map(str, each.slots)) for each in records if each.role is Role.PRIMARY}

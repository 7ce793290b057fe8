"""Polls the cluster for the console: every two seconds while the page is open, otherwise once per chart
step.
"""

import logging
from collections import deque
from collections.abc import Mapping
from typing import Any

import attrs
import trio

from pycluster.cluster.messages.local import BusStatus
from pycluster.cluster.view import Role
from pycluster.runtime import clock
from pycluster.runtime.info import PARSE_ERRORS
from pycluster.runtime.limited_log import LimitedLog
from pycluster.supervisor.console.keyspaces import keyspaces
from pycluster.supervisor.console.lists import ListsQuestion, big_keys, hot_keys, slow_calls
from pycluster.supervisor.console.timeline import STEP_S, Timeline, point_between
from pycluster.supervisor.console.trouble import troubles
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.figures.gathering import Gathered, Gatherer, NodeLinks, endpoints
from pycluster.supervisor.figures.node_figures import NodeStats, StatsQuery
from pycluster.supervisor.figures.overview import overview
from pycluster.supervisor.look.happenings import Happening
from pycluster.supervisor.look.news import News
from pycluster.supervisor.web.credentials import AsUser, Credentials

log = logging.getLogger(__name__)

LOOK_S = 2.0
FIRST_LOOK_S = 0.5
"""Delay between the first two samples, which are needed to compute the first rates."""
READ_S = 10.0
"""The page counts as closed after this long without a request."""
NODE_TIMEOUT_S = 1.0
EVENTS_KEPT = 50


class Watch:
    """Collects the data that the console page displays.

    Args:
        directory: The cluster directory on this host.
    """

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory
        self._figures = Gatherer(directory, StatsQuery.brief, timeout_s=NODE_TIMEOUT_S, asks_others=True)
        self._user_links = NodeLinks(NODE_TIMEOUT_S)
        self._bus: BusStatus | None = None
        self._news = News(directory)
        self._events: deque[Happening] = deque(maxlen=EVENTS_KEPT)
        self._timeline = Timeline()
        self._before: tuple[float, Mapping[str, NodeStats]] | None = None
        self._point_before: tuple[float, Mapping[str, NodeStats]] | None = None
        self._seen: dict[str, Any] = {}
        self._has_seen = trio.Event()
        self._read_s = float("-inf")
        self._reader = trio.Event()
        self._complaints = LimitedLog(log)

    async def run(self) -> None:
        """Poll the cluster until cancelled."""
        while True:
            try:
                await self._look()
            except SupervisorError as exc:
                self._complaints.warning("cannot poll the cluster: %s", exc)
            except PARSE_ERRORS as exc:
                # This process also serves `/ready`, so a malformed node reply must not crash it.
                self._complaints.warning("cannot parse the nodes' replies: %r", exc)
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
        """Return the latest node stats, the events and the last hour of chart data."""
        self._read_s = trio.current_time()
        self._reader.set()
        await self._has_seen.wait()
        return {
            **self._seen,
            "now_ms": clock.unix_ms(),
            "step_s": STEP_S,
            "points": self._timeline.to_plain(),
        }

    async def lists(self, credentials: Credentials) -> dict[str, Any]:
        """Query the slow log and the hot and big keys as this user, so that each node applies its own ACL."""
        config, question = self._figures.config, AsUser(credentials, ListsQuestion())
        nodes = endpoints(config, self._bus, as_member=False)
        answers = await self._user_links.query(nodes, lambda _plan: question)
        now = Gathered(config=config, answers=answers, bus=self._bus)
        return {"slow": slow_calls(now), "hot": hot_keys(now), "big": big_keys(now)}

    async def _look(self) -> None:
        now, looked_s = await self._figures.look(), trio.current_time()
        self._bus = now.bus
        self._events.extend(await self._news.look())
        stats = {each.plan.node_id: each.figures for each in now.answers if each.figures}
        before, self._before = self._before, (looked_s, stats)
        if before is None:
            self._point_before = self._before
            if stats:
                return
            # No node responded, so there is no point in waiting for a second sample.
            before = self._before
        seen = overview(before[1], now, looked_s - before[0])
        has_supervisor = adoption.living_supervisor(self._directory) is not None
        problems = list(troubles(seen, has_supervisor=has_supervisor))
        self._seen = {
            **seen.to_plain(),
            "state": "degraded" if problems and seen.state == "ok" else seen.state,
            "troubles": problems,
            "keyspaces": [
                attrs.asdict(each) for each in keyspaces(seen.rows, now.config.caches_of_memcached)
            ],
            "slots_of": _slots_of(now),
            "events": [event_fields(each) for each in reversed(self._events)],
        }
        self._has_seen.set()
        point_s, point_stats = self._point_before or before
        if looked_s - point_s >= STEP_S:
            unix_s = clock.unix_ms() // 1_000
            self._timeline.add(point_between(point_stats, now, looked_s - point_s, unix_s=unix_s))
            self._point_before = self._before


def event_fields(event: Happening) -> dict[str, Any]:
    """Serialize an event for the page, omitting quoted log lines and errors, which may contain keys and file
    names.
    """
    reason = {"restart": event.reason.partition(": ")[0], "backup": ""}.get(event.kind, event.reason)
    return {**event.to_plain(), "reason": reason}


def _slots_of(now: Gathered[NodeStats]) -> dict[str, str]:
    """Map each shard id to its slot ranges."""
    records = [each.record for each in now.bus.nodes] if now.bus else []
    return {each.shard_id: " ".join(map(str, each.slots)) for each in records if each.role is Role.PRIMARY}

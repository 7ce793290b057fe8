"""Polls the cluster for the console: every two seconds while the page is open, otherwise once per chart
step.
"""

import logging
from typing import Any

import attrs
import trio

from pycluster.cluster.messages.findings import Finding
from pycluster.runtime import clock
from pycluster.runtime.limited_log import LimitedLog
from pycluster.runtime.parsing.info import PARSE_ERRORS
from pycluster.supervisor.diagnostics.events import ClusterEvent
from pycluster.supervisor.diagnostics.findings_cache import FindingsCache
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import format_absolute_command
from pycluster.supervisor.metrics.console.keyspaces import keyspaces
from pycluster.supervisor.metrics.console.lists import TOP_LISTS_QUERY, slowlog_entries, top_keys
from pycluster.supervisor.metrics.console.notices import failover_notices
from pycluster.supervisor.metrics.console.timeline import STEP_S, Timeline, point_between
from pycluster.supervisor.metrics.credentials import Credentials, as_user
from pycluster.supervisor.metrics.stats.overview import Overview
from pycluster.supervisor.metrics.stats.poller import FIRST_INTERVAL_S, OverviewPoller
from pycluster.supervisor.metrics.usage.port_sampler import Budget
from pycluster.supervisor.metrics.usage.report import collect_usage
from pycluster.supervisor.monitoring.collector import NodeConnections
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.sample import Sample, all_nodes

log = logging.getLogger(__name__)

POLL_INTERVAL_S = 2.0
VIEWER_TIMEOUT_S = 10.0
"""The page counts as closed after this long without a request."""
NODE_TIMEOUT_S = 2.0
SAMPLE_AGE_S_MAX = 2 * STEP_S
"""An older sample means that polling fails or hangs."""
EVENTS_MAX = 50
PATTERNS_MAX = 15
ADVISED_COMMANDS = ("status", "doctor", "history")


class ClusterMonitor:
    """Collects the data that the console page displays."""

    def __init__(self, directory: ClusterDirectory, findings: FindingsCache) -> None:
        self._findings = findings
        self._poller = OverviewPoller(directory, timeout_s=NODE_TIMEOUT_S, events_max=EVENTS_MAX)
        # The member login passes the protected mode of other hosts. Each query then resets the user.
        self._user_links = NodeConnections(NODE_TIMEOUT_S)
        self._usage_lock = trio.Lock()
        self._timeline = Timeline()
        self._last_point_sample: Sample[NodeInfo] | None = None
        self._page_data: dict[str, Any] = {}
        self._overview = Overview(cluster_id="", rows=())
        self._polled_s = float("-inf")
        self._commands = {name: format_absolute_command(name, directory.path) for name in ADVISED_COMMANDS}
        self._has_data = trio.Event()
        self._last_request_s = float("-inf")
        self._page_requested = trio.Event()
        self._limited_log = LimitedLog(log)

    async def run(self) -> None:
        """Poll the cluster until cancelled."""
        while True:
            try:
                await self._poll()
            except SupervisorError as exc:
                self._limited_log.warning("cannot poll the cluster: %s", exc)
            except PARSE_ERRORS as exc:
                # This process also serves `/ready`, so a malformed node reply must not crash it.
                self._limited_log.warning("cannot parse the nodes' replies: %r", exc)
            if not self._has_data.is_set():
                await trio.sleep(FIRST_INTERVAL_S)
                continue
            if trio.current_time() - self._last_request_s < VIEWER_TIMEOUT_S:
                await trio.sleep(POLL_INTERVAL_S)
            else:
                self._page_requested = trio.Event()
                with trio.move_on_after(STEP_S):
                    await self._page_requested.wait()

    async def latest_stats(self) -> dict[str, Any]:
        """Return the latest node stats, the events and the last hour of chart data."""
        self._last_request_s = trio.current_time()
        self._page_requested.set()
        await self._has_data.wait()
        problems = await self._findings.problems()
        overview = attrs.evolve(self._overview, findings=tuple(problems))
        return {
            **overview.to_plain(),
            **self._page_data,
            "state": "unknown"
            if overview.state == "ok" and not self._findings.is_current
            else overview.state,
            "is_stale": trio.current_time() - self._polled_s > SAMPLE_AGE_S_MAX,
            "findings": [finding_fields(each) for each in problems],
            "notices": failover_notices(self._poller.failovers, clock.unix_ms()),
            "commands": self._commands,
            "now_ms": clock.unix_ms(),
            "step_s": STEP_S,
            "points": self._timeline.to_plain(),
        }

    async def query_top_lists(self, credentials: Credentials) -> dict[str, Any]:
        """Query the slow log and the hot and big keys as this user, so that each node applies its own ACL."""
        config, bus = self._poller.collector.config, self._poller.collector.bus
        query = as_user(credentials, TOP_LISTS_QUERY)
        answers = await self._user_links.query(all_nodes(config, bus), query)
        sample = Sample(config=config, nodes=answers, bus=bus)
        hot, big = top_keys(sample, by_size=False), top_keys(sample, by_size=True)
        return {"slow": slowlog_entries(sample), "hot": hot, "big": big}

    async def query_usage(self, credentials: Credentials) -> list[dict[str, Any]]:
        """Sample the key patterns of each port as this user. Raises `SupervisorError` if the bus is down."""
        await self._has_data.wait()
        # Concurrent requests are serialized, which bounds this process's memory and the load on the nodes.
        async with self._usage_lock:
            config, bus = self._poller.collector.config, self._poller.collector.bus
            ports = await collect_usage(config, bus, credentials, count=PATTERNS_MAX, budget=Budget())
        return [each.to_plain() for each in ports]

    async def aclose(self) -> None:
        """Close the connections to the nodes."""
        await self._poller.collector.aclose()
        await self._user_links.aclose()

    async def _poll(self) -> None:
        sample, self._overview = await self._poller.poll()
        self._polled_s, totals = trio.current_time(), keyspaces(self._overview.rows, sample.config)
        self._page_data = {
            "sampled_ms": clock.unix_ms(),
            "keyspaces": [attrs.asdict(each) for each in totals],
            "slots_of": {shard: " ".join(map(str, each.slots)) for shard, each in sample.primaries.items()},
            "events": [event_fields(each) for each in reversed(self._poller.events)],
        }
        self._has_data.set()
        before = self._last_point_sample = self._last_point_sample or sample
        if (seconds := sample.time_s - before.time_s) >= STEP_S:
            point = point_between(before.replies, sample, seconds, unix_s=clock.unix_ms() // 1_000)
            self._timeline.add(point, totals)
            self._last_point_sample = sample


def finding_fields(finding: Finding) -> dict[str, str]:
    """Serialize a finding for the page, without the errors that it quotes."""
    return {"summary": finding.summary, "action": finding.remedy.action, "command": finding.command}


def event_fields(event: ClusterEvent) -> dict[str, Any]:
    """Serialize an event for the page, omitting quoted log lines and errors, which may contain keys and file
    names.
    """
    reason = {"restart": event.reason.partition(": ")[0], "backup": ""}.get(event.kind, event.reason)
    return {**event.to_plain(), "reason": reason}

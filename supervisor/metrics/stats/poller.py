"""Polls the nodes and events of all hosts, for `top` and the console."""

from collections import deque

import attrs
import trio

from pycluster.cluster.history.record import FailoverRecord
from pycluster.supervisor.diagnostics.event_watcher import EventWatcher
from pycluster.supervisor.diagnostics.events import ClusterEvent
from pycluster.supervisor.diagnostics.outage import find_outage
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.metrics.stats.overview import Overview, build_overview, with_outage
from pycluster.supervisor.metrics.stats.proxy_rows import proxy_rows
from pycluster.supervisor.monitoring.collector import Collector
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.queries import ACTIVITY_QUERY
from pycluster.supervisor.monitoring.sample import Sample

FIRST_INTERVAL_S = 0.5
"""Interval between the first two samples, from which the initial rates are computed."""
FAILOVERS_MAX = 1_000


class OverviewPoller:
    """Builds an overview from each two consecutive samples, and retains the last `events_max` events.

    `failovers` holds the changes of primary separately, so that other events cannot displace them.
    """

    def __init__(self, directory: ClusterDirectory, *, timeout_s: float, events_max: int) -> None:
        self.collector = Collector(directory, ACTIVITY_QUERY, timeout_s=timeout_s, include_remote=True)
        self.events: deque[ClusterEvent] = deque(maxlen=events_max)
        self.failovers: deque[FailoverRecord] = deque(maxlen=FAILOVERS_MAX)
        self._directory = directory
        self._watcher = EventWatcher(directory)
        self._previous: Sample[NodeInfo] | None = None

    async def poll(self) -> tuple[Sample[NodeInfo], Overview]:
        """Return a new sample and its overview. Raises like `Collector.collect`."""
        while True:
            sample = await self.collector.collect()
            self.events.extend(events := await self._watcher.poll())
            self.failovers.extend(each.failover for each in events if each.failover)
            before, self._previous = self._previous, sample
            # Rates need a second sample, but there is no point in waiting for it if no node responds.
            if before is not None or not sample.replies:
                before = before or sample
                seconds = sample.time_s - before.time_s
                proxies = tuple(proxy_rows(before.proxy_stats, sample, seconds))
                overview = attrs.evolve(build_overview(before.replies, sample, seconds), proxies=proxies)
                if sample.config.bus_port and sample.replies:
                    outage = await trio.to_thread.run_sync(find_outage, self._directory)
                    overview = with_outage(overview, sample, outage) if outage else overview
                return sample, overview
            await trio.sleep(FIRST_INTERVAL_S)

"""Replicates the failover history to all voters, so that it survives the removal or loss of a coordinator.

A host fetches records only after a change of the cluster map, so an idle cluster sends nothing.
"""

import logging
from collections.abc import Awaitable, Callable, Collection
from pathlib import Path

import trio

from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord
from pycluster.cluster.messages.host_requests import HistoryReply, HistoryRequest
from pycluster.runtime import clock
from pycluster.shared_state.replicated_history import store_markers, store_replicated

log = logging.getLogger(__name__)

FETCH_DELAY_S = 1.0
"""The delay between a change and the fetch, which must not compete with failovers for CPU time."""
PAUSE_PER_MEMBER_S, UNPAUSED_MEMBERS_MAX = 0.1, 32
"""The pause after a fetch in a large cluster, whose growth changes primaries many times a second."""
FETCH_BYTES_MAX = 1024 * 1024
CONCURRENT_FETCHES_MAX = 8


class HistoryReplicator:
    """Fetches the failover records of other hosts into `history.replica`.

    Args:
        runner: Provides the cluster map.
        directory: The local cluster directory.
        query: Sends a request to another host, and returns the reply.
    """

    def __init__(
        self, runner: HostRunner, directory: Path, query: Callable[[HistoryRequest], Awaitable[object]]
    ) -> None:
        self._runner = runner
        self._directory = directory
        self._query = query
        self._fetches = trio.CapacityLimiter(CONCURRENT_FETCHES_MAX)
        self._file_lock = trio.Lock()
        self._failed: set[HostId] = set()
        """The hosts whose last fetch failed. The next change of a primary or a host repeats the fetch."""

    async def run(self) -> None:
        """Replicate until cancelled."""
        host = self._runner.host
        previous: ClusterMap | None = None
        while True:
            await trio.sleep(FETCH_DELAY_S)
            current = host.cluster_map
            sources = history_sources(previous, current, host.host_id, self._failed)
            async with trio.open_nursery() as tasks:
                for source in sources:
                    tasks.start_soon(self._fetch, source)
            if _is_fetch_due(previous, current, host.host_id):
                await self._store_markers(current)
            if sources:
                await trio.sleep(PAUSE_PER_MEMBER_S * max(len(current.members) - UNPAUSED_MEMBERS_MAX, 0))
            previous = current
            await self._wait_for_change(current)

    async def _wait_for_change(self, cluster_map: ClusterMap) -> None:
        await self._runner.wait_until(lambda: self._runner.host.cluster_map is not cluster_map)

    async def _store_markers(self, cluster_map: ClusterMap) -> None:
        try:
            await trio.to_thread.run_sync(store_markers, self._directory, cluster_map, clock.unix_ms())
        except (OSError, TypeError) as exc:  # `TypeError`: a record has a damaged field
            log.error("cannot store the shards' markers in the failover history: %s", exc)

    async def _fetch(self, source: HostRecord) -> None:
        """Store a host's records at once, and again when they include the time of the first write."""
        async with self._fetches:
            for waits_for_pending in (False, True):
                request = HistoryRequest(
                    host_id=source.host_id,
                    bytes_max=FETCH_BYTES_MAX,
                    waits_for_pending=waits_for_pending,
                    with_replicated=True,
                )
                if problem := await self._store(await self._query(request), source):
                    log.info("cannot replicate the failover history of host %s: %s", source.bus_host, problem)
                    self._failed.add(source.host_id)
                    return
            self._failed.discard(source.host_id)

    async def _store(self, reply: object, source: HostRecord) -> str:
        """Store the records of a reply. Return an error message, or an empty string on success."""
        if not isinstance(reply, HistoryReply):
            return f"the reply has the unexpected type {type(reply).__name__}"
        if reply.lines:
            try:
                async with self._file_lock:
                    await trio.to_thread.run_sync(store_replicated, self._directory, reply.lines, source)
            except (OSError, TypeError) as exc:  # `TypeError`: a record has a damaged field
                return str(exc)
        return reply.problem


def history_sources(
    previous: ClusterMap | None,
    current: ClusterMap,
    own_id: HostId,
    failed: Collection[HostId] = (),
) -> list[HostRecord]:
    """Return the hosts to fetch from after the map has changed. `previous` is None after the bus's start.

    Only voters write records, so a voter fetches from the current and former voters. Other hosts fetch only
    from a sole voter, because the coordinator's work per failover must not grow with the cluster.
    """
    if not _is_fetch_due(previous, current, own_id):
        return []
    reachable = [each for each in current.hosts if each.host_id != own_id and not each.is_fenced]
    if previous is None and own_id in current.voters:
        # Any host may have been a voter while this one was down.
        return reachable
    writers = {*current.voters, *current.previous_voters, *(previous or current).voters, *failed}
    return [each for each in reachable if each.host_id in writers]


def _is_fetch_due(previous: ClusterMap | None, current: ClusterMap, own_id: HostId) -> bool:
    if own_id not in current.voters and len(current.voters) > 1:
        return False
    return previous is None or _fetch_trigger(previous) != _fetch_trigger(current)


def _fetch_trigger(cluster_map: ClusterMap) -> object:
    """Return the parts of a map whose change may create records, or make them reachable."""
    fenced = [each.host_id for each in cluster_map.hosts if each.is_fenced]
    return [each.primary for each in cluster_map.shards], cluster_map.voters, fenced

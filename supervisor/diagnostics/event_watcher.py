"""Detects cluster events by polling the local files and the other hosts."""

from collections import deque
from collections.abc import Sequence
from functools import partial

import trio

from pycluster.cluster.history.record import with_address
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.messages.host_requests import HistoryReply, HistoryRequest
from pycluster.runtime import clock
from pycluster.shared_state.history import (
    HISTORY_FILE_NAME,
    parse_failover_records,
    read_recent_history_lines,
)
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.restarts import RESTARTS_FILE_NAME, parse_hangs, parse_restarts
from pycluster.supervisor.diagnostics.events import (
    ClusterEvent,
    events_between,
    failover_event,
    hang_event,
    restart_event,
)
from pycluster.supervisor.diagnostics.history import query_other_hosts
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.duties.backup_schedule import Failure, Schedule
from pycluster.supervisor.errors import InputError, SupervisorError

TAIL_BYTES_MAX = 64 * 1024
"""How much of each host's history is read; far more than accumulates between two polls."""
SEEN_FAILOVERS_MAX = 2_000
"""How many reported failovers are remembered, because both this host and the coordinator record them."""
REMOTE_TIMEOUT_S = 1.0
REMOTE_POLL_INTERVAL_MS = 1_000
"""Polling interval for other hosts."""


class EventWatcher:
    """Returns the events since the previous poll. The first poll returns past events.

    Args:
        directory: The local cluster directory.
    """

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory
        self._stamp: tuple[int, int] | None = None
        self._cluster_map: ClusterMap | None = None
        self._seen_lines: dict[str, frozenset[str]] = {}
        self._seen_failovers: deque[object] = deque(maxlen=SEEN_FAILOVERS_MAX)
        self._next_remote_poll_ms = 0
        self._failures: tuple[Failure, ...] = ()

    async def poll(self) -> list[ClusterEvent]:
        """Return the events since the previous poll, oldest first."""
        found = [*self._cluster_map_events(), *self._failed_backup_events()]
        lines = (
            read_recent_history_lines(self._directory.path / name, TAIL_BYTES_MAX)
            for name in (HISTORY_FILE_NAME, RESTARTS_FILE_NAME)
        )
        found += self._new_events(None, [line for file in lines for line in file])
        now_ms = clock.monotonic_ms()
        if (
            self._cluster_map is not None
            and len(self._cluster_map.hosts) > 1
            and now_ms >= self._next_remote_poll_ms
        ):
            self._next_remote_poll_ms = now_ms + REMOTE_POLL_INTERVAL_MS
            answers: list[tuple[HostRecord, HistoryReply]] = []
            # A query to a host that has just died blocks until the failure is detected. Do not freeze the
            # display for that long.
            with trio.move_on_after(REMOTE_TIMEOUT_S):
                request = partial(HistoryRequest, bytes_max=TAIL_BYTES_MAX, with_restarts=True)
                answers = await query_other_hosts(self._directory, self._cluster_map.hosts, request)
            for host, answer in answers:
                if not answer.problem:
                    found += self._new_events(host, answer.lines)
        return sorted(found, key=lambda each: each.unix_ms)

    def _new_events(self, host: HostRecord | None, lines: Sequence[str]) -> list[ClusterEvent]:
        """Return events for the history lines that are new since the last poll of `host` (None for this
        host).
        """
        source = "" if host is None else host.host_id
        seen, self._seen_lines[source] = self._seen_lines.get(source, frozenset()), frozenset(lines)
        new = [line for line in lines if line not in seen]
        hangs, restarts = parse_hangs(new), parse_restarts(new)
        failovers = parse_failover_records(line for line in new if '"process"' not in line)
        failovers = [each for each in failovers if each.key not in self._seen_failovers]
        self._seen_failovers += (each.key for each in failovers)
        prefix = f"{host.bus_host}:" if host and host.bus_host else ""
        return [
            *(hang_event(each, prefix) for each in hangs),
            *(restart_event(each, prefix) for each in restarts),
            *(failover_event(with_address(each, host) if host else each) for each in failovers),
        ]

    def _failed_backup_events(self) -> list[ClusterEvent]:
        """Return events for the scheduled backups that have failed since the last poll."""
        try:
            failures = Schedule.load(self._directory.path).failures
        except InputError:
            # `status` reports an invalid schedule file.
            return []
        before, self._failures = self._failures, failures
        return [
            ClusterEvent(unix_ms=each.unix_ms, kind="backup", text="backup failed", reason=each.problem)
            for each in failures
            if each not in before
        ]

    def _cluster_map_events(self) -> list[ClusterEvent]:
        try:
            stat = (self._directory.path / STATE_FILE_NAME).stat()
            stamp = (stat.st_mtime_ns, stat.st_ino)
            if stamp == self._stamp:
                return []
            cluster_map = load_cluster_map(self._directory)
        except OSError, SupervisorError:
            # The file is being written, or has been deleted.
            return []
        before, self._cluster_map, self._stamp = self._cluster_map, cluster_map, stamp
        if before is None or before.version == cluster_map.version:
            return []
        return list(events_between(before, cluster_map, unix_ms=clock.unix_ms()))

"""Finds changes of primary that have no record in the failover history.

A record names the old and the new primary incarnation. Each incarnation that a record replaces, or that the
cluster map lists, must therefore be the new primary of another record.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from datetime import datetime

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.runtime import clock
from pycluster.shared_state.history import HISTORY_BYTES_MAX, FailoverRecord
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.supervisor.diagnostics.history import HISTORY_BYTES_MAX as STATUS_BYTES_MAX
from pycluster.supervisor.diagnostics.history import LOSS_REPORT_WINDOW_MS, FailoverHistory, collect_history
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError

UNTRUNCATED_RECORDS_MAX = 500
"""A history with more records may have lost its oldest records to a size limit."""


def collect_recent_history(directory: ClusterDirectory) -> tuple[FailoverHistory, ClusterMap | None]:
    """Return the history for `status`, with the gaps of the last day in `missing`, and the map that it was
    checked against. The map is None if the state file is damaged, which `doctor` reports.
    """
    try:
        # The map is read first, so that the history has had time to record all of its primaries.
        cluster_map = load_cluster_map(directory)
        saved_unix_ms = int((directory.path / STATE_FILE_NAME).stat().st_mtime * 1_000)
    except (SupervisorError, OSError):
        cluster_map, saved_unix_ms = None, 0
    history = collect_history(directory, bytes_max=STATUS_BYTES_MAX, voters_only=True)
    since_unix_ms = clock.unix_ms() - LOSS_REPORT_WINDOW_MS
    # Every change of primary rewrites the state file, so its age also dates the changes without a record.
    if cluster_map is None or history.missing or saved_unix_ms < since_unix_ms:
        return history, cluster_map
    gaps = find_gaps(history.failovers, cluster_map, since_unix_ms=since_unix_ms)
    return attrs.evolve(history, missing=tuple(gaps)), cluster_map


def collect_gaps(directory: ClusterDirectory) -> list[str]:
    """Describe each gap in the history of all hosts. Return no gaps if a host's history is unavailable."""
    try:
        # The map is read first, so that the history has had time to record all of its primaries.
        cluster_map = load_cluster_map(directory)
    except SupervisorError:
        return []  # `doctor` reports a damaged state file
    for waits_for_pending in (False, True):  # waiting is slow, and only needed to confirm a gap
        history = collect_history(directory, bytes_max=HISTORY_BYTES_MAX, waits_for_pending=waits_for_pending)
        if history.missing or not (gaps := find_gaps(history.failovers, cluster_map)):
            return []
    return [f"{gap}, so lost writes may be unreported" for gap in gaps]


def find_gaps(
    failovers: Sequence[FailoverRecord], cluster_map: ClusterMap, *, since_unix_ms: int = 0
) -> list[str]:
    """Describe each gap in the history, except those that ended before `since_unix_ms`."""
    by_shard = defaultdict[str, list[FailoverRecord]](list)
    for each in sorted(failovers, key=lambda each: each.map_version):
        by_shard[each.shard_id].append(each)
    # Earlier releases record no run ids, so each of their records may fill a gap that began before it.
    unlinked_unix_ms = max((each.unix_ms for each in by_shard.pop("", ())), default=-1)
    gaps = []
    # Only a host that has left can take a shard's oldest records with it.
    has_bus_port = any(host.bus_port for host in cluster_map.hosts)
    if has_bus_port and unlinked_unix_ms < 0 and len(failovers) <= UNTRUNCATED_RECORDS_MAX:
        gaps += _leading_gaps(by_shard, cluster_map, since_unix_ms)
    for shard_id, records in by_shard.items():
        shard = cluster_map.shards_by_id.get(shard_id)
        is_current = shard is not None and records[-1].map_version <= cluster_map.version
        current_run_id = shard.primary_run_id if shard is not None and is_current else None
        recorded = {each.after_run_id for each in records}
        next_run_ids = [*(each.before_run_id for each in records[1:]), current_run_id]
        ends_unix_ms = [*(each.unix_ms for each in records[1:]), since_unix_ms]
        gaps += [
            _describe_gap(previous.slots, f" after {_format_time(previous.unix_ms)}")
            for previous, run_id, end_unix_ms in zip(records, next_run_ids, ends_unix_ms, strict=True)
            if run_id
            and run_id not in recorded
            and previous.unix_ms > unlinked_unix_ms
            and end_unix_ms >= since_unix_ms
        ]
    return gaps


def _leading_gaps(
    by_shard: Mapping[str, Sequence[FailoverRecord]], cluster_map: ClusterMap, since_unix_ms: int
) -> list[str]:
    """Describe the shards that have a primary but no records, or that lack their oldest records."""
    gaps = []
    for shard in cluster_map.shards:
        records = by_shard.get(shard.shard_id)
        if not records:
            if shard.primary_run_id:
                gaps.append(_describe_gap(shard.display_name, ""))
        elif records[0].before_run_id and records[0].unix_ms >= since_unix_ms:
            gaps.append(_describe_gap(shard.display_name, f" before {_format_time(records[0].unix_ms)}"))
    return gaps


def _describe_gap(slots: str, when: str) -> str:
    return f"records are missing: the primary of {slots} changed without a record{when}"


def _format_time(unix_ms: int) -> str:
    return datetime.fromtimestamp(unix_ms / 1_000).astimezone().isoformat(" ", "seconds")

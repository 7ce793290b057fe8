"""Finds changes of primary that have no record in the failover history.

A record names the old and the new primary incarnation. Each incarnation that a record replaces, or that the
cluster map or a removed shard's marker lists, must therefore be the new primary of another record.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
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
    gaps = find_gaps(history.failovers, cluster_map, history.markers, since_unix_ms=since_unix_ms)
    return attrs.evolve(history, missing=tuple(gaps)), cluster_map


def collect_gaps(directory: ClusterDirectory, *, with_doubts: bool = False) -> list[str]:
    """Describe each gap in the history of all hosts. `with_doubts` adds the reasons why further records may
    be missing, such as a host whose history is unavailable.
    """
    try:
        # The map is read first, so that the history has had time to record all of its primaries.
        cluster_map = load_cluster_map(directory)
    except SupervisorError as exc:
        return [f"cannot check for missing records: {exc}"] if with_doubts else []
    for waits_for_pending in (False, True):  # waiting is slow, and only needed to confirm a gap
        history = collect_history(directory, bytes_max=HISTORY_BYTES_MAX, waits_for_pending=waits_for_pending)
        if history.missing:
            return list(history.missing) if with_doubts else []
        gaps = find_gaps(history.failovers, cluster_map, history.markers)
        doubts = find_doubts(history.failovers, cluster_map, history.markers) if with_doubts else []
        if not gaps:
            break
    return [f"{gap}, so lost writes may be unreported" for gap in (*gaps, *doubts)]


def find_gaps(
    failovers: Sequence[FailoverRecord],
    cluster_map: ClusterMap,
    markers: Iterable[FailoverRecord] = (),
    *,
    since_unix_ms: int = 0,
) -> list[str]:
    """Describe each gap in the history, except those that ended before `since_unix_ms`."""
    chains, unlinked_unix_ms = _chains(failovers, cluster_map, markers), _last_unlinked_unix_ms(failovers)
    gaps = _leading_gaps(chains, since_unix_ms) if _has_complete_start(failovers, cluster_map) else []
    for chain in chains:
        if not (records := chain.records):
            continue
        recorded = {each.after_run_id for each in records}
        next_run_ids = [*(each.before_run_id for each in records[1:]), chain.last_run_id]
        ends_unix_ms = [*(each.unix_ms for each in records[1:]), chain.seen_unix_ms]
        gaps += [
            _describe_gap(previous.slots, f" after {_format_time(previous.unix_ms)}")
            for previous, run_id, end_unix_ms in zip(records, next_run_ids, ends_unix_ms, strict=True)
            if run_id
            and run_id not in recorded
            and previous.unix_ms > unlinked_unix_ms
            and end_unix_ms >= since_unix_ms
        ]
    return gaps


def find_doubts(
    failovers: Sequence[FailoverRecord], cluster_map: ClusterMap, markers: Iterable[FailoverRecord] = ()
) -> list[str]:
    """Describe the oldest part of the history if it may be incomplete without a fault."""
    if (unlinked_unix_ms := _last_unlinked_unix_ms(failovers)) >= 0:
        return [
            "records may be missing: a release before 0.5.0 wrote the history until "
            f"{_format_time(unlinked_unix_ms)}, and its gaps cannot be detected"
        ]
    if not _has_complete_start(failovers, cluster_map) and _leading_gaps(
        _chains(failovers, cluster_map, markers), 0
    ):
        return ["the oldest records are missing: they exceeded the size limit, or were deleted"]
    return []


@attrs.frozen(kw_only=True)
class _Chain:
    """A shard's records in map order, and its last known primary incarnation with the time it was seen."""

    name: str
    records: Sequence[FailoverRecord]
    last_run_id: str | None = None
    seen_unix_ms: int = 0


def _chains(
    failovers: Iterable[FailoverRecord], cluster_map: ClusterMap, markers: Iterable[FailoverRecord]
) -> list[_Chain]:
    """Group the records by shard. The map or a marker adds the shards that have no records."""
    by_shard = defaultdict[str, list[FailoverRecord]](list)
    for each in sorted(failovers, key=lambda each: each.map_version):
        if each.shard_id:
            by_shard[each.shard_id].append(each)
    chains = {shard_id: _Chain(name=each[0].slots, records=each) for shard_id, each in by_shard.items()}
    for marker in markers:
        if marker.map_version <= cluster_map.version:
            chains[marker.shard_id] = _Chain(
                name=f"a removed shard (last at {marker.after_at})",
                records=by_shard[marker.shard_id],
                last_run_id=marker.after_run_id,
                seen_unix_ms=marker.unix_ms,
            )
    for shard in cluster_map.shards:
        records = by_shard[shard.shard_id]
        is_current = not records or records[-1].map_version <= cluster_map.version
        chains[shard.shard_id] = _Chain(
            name=shard.display_name,
            records=records,
            last_run_id=shard.primary_run_id if is_current else None,
            seen_unix_ms=clock.unix_ms(),
        )
    return list(chains.values())


def _last_unlinked_unix_ms(failovers: Iterable[FailoverRecord]) -> int:
    """Return the time of the last record of an earlier release, or -1. Such a record has no run ids, so it
    may fill any gap that began before it.
    """
    return max((each.unix_ms for each in failovers if not each.shard_id), default=-1)


def _has_complete_start(failovers: Sequence[FailoverRecord], cluster_map: ClusterMap) -> bool:
    """Whether missing oldest records point to a fault: a host that has left has taken them with it."""
    has_bus_port = any(host.bus_port for host in cluster_map.hosts)
    return (
        has_bus_port and _last_unlinked_unix_ms(failovers) < 0 and len(failovers) <= UNTRUNCATED_RECORDS_MAX
    )


def _leading_gaps(chains: Iterable[_Chain], since_unix_ms: int) -> list[str]:
    """Describe the shards that had a primary but have no records, or that lack their oldest records."""
    gaps = []
    for chain in chains:
        if not chain.records:
            if chain.last_run_id and chain.seen_unix_ms >= since_unix_ms:
                gaps.append(_describe_gap(chain.name, ""))
        elif (first := chain.records[0]).before_run_id and first.unix_ms >= since_unix_ms:
            gaps.append(_describe_gap(chain.name, f" before {_format_time(first.unix_ms)}"))
    return gaps


def _describe_gap(slots: str, when: str) -> str:
    return f"records are missing: the primary of {slots} changed without a record{when}"


def _format_time(unix_ms: int) -> str:
    return datetime.fromtimestamp(unix_ms / 1_000).astimezone().isoformat(" ", "seconds")

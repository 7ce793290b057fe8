"""Finds changes of primary that have no record in the failover history.

A record names the old and the new primary incarnation. Each incarnation that a record replaces, or that the
cluster map lists, must therefore be the new primary of another record.
"""

from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.shared_state.history import HISTORY_BYTES_MAX, FailoverRecord
from pycluster.supervisor.diagnostics.history import collect_history
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError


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
    return gaps


def find_gaps(failovers: Sequence[FailoverRecord], cluster_map: ClusterMap) -> list[str]:
    """Describe each gap after a shard's oldest record. Earlier records may have been rotated away."""
    by_shard = defaultdict[str, list[FailoverRecord]](list)
    for each in sorted(failovers, key=lambda each: each.map_version):
        by_shard[each.shard_id].append(each)
    # Earlier releases record no run ids, so each of their records may fill a gap that began before it.
    unlinked_unix_ms = max((each.unix_ms for each in by_shard.pop("", ())), default=-1)
    gaps = []
    for shard_id, records in by_shard.items():
        shard = cluster_map.shards_by_id.get(shard_id)
        is_current = shard is not None and records[-1].map_version <= cluster_map.version
        current_run_id = shard.primary_run_id if shard is not None and is_current else None
        recorded = {each.after_run_id for each in records}
        next_run_ids = [*(each.before_run_id for each in records[1:]), current_run_id]
        gaps += [
            _describe_gap(previous)
            for previous, run_id in zip(records, next_run_ids, strict=True)
            if run_id and run_id not in recorded and previous.unix_ms > unlinked_unix_ms
        ]
    return gaps


def _describe_gap(previous: FailoverRecord) -> str:
    time = datetime.fromtimestamp(previous.unix_ms / 1_000).astimezone().isoformat(" ", "seconds")
    return (
        f"records are missing: the primary of {previous.slots} changed without a record after {time}, "
        "so lost writes may be unreported"
    )

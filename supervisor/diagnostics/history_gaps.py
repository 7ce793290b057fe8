"""Finds changes of primary that have no record in the failover history of any queried host."""

from collections.abc import Iterator, Sequence

import attrs

from pycluster.cluster.history.record import FailoverRecord
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.runtime import clock
from pycluster.shared_state.history import HISTORY_BYTES_MAX
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.supervisor.diagnostics.history import HISTORY_BYTES_MAX as STATUS_BYTES_MAX
from pycluster.supervisor.diagnostics.history import (
    LOSS_REPORT_WINDOW_MS,
    FailoverHistory,
    collect_history,
    format_time,
)
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.wording import pluralize


@attrs.frozen(kw_only=True)
class Gap:
    """Consecutive missing records.

    Attributes:
        unix_ms: The time of the record after the gap, or the present time if there is none.
        log_id, seqs: The log and the sequence numbers of the records, if the map had a log.
    """

    text: str
    unix_ms: int
    log_id: str = ""
    seqs: range = range(0)


def collect_recent_history(directory: ClusterDirectory) -> tuple[FailoverHistory, ClusterMap | None]:
    """Return the history for `status`, and the map that it was checked against. `missing` includes the gaps
    that may hide a loss of the last day. The map is None if the state file is damaged.
    """
    try:
        # The map is read first, so that the history has had time to record all of its primaries.
        cluster_map = load_cluster_map(directory)
        saved_unix_ms = int((directory.path / STATE_FILE_NAME).stat().st_mtime * 1_000)
    except SupervisorError, OSError:
        return collect_history(directory, bytes_max=STATUS_BYTES_MAX), None
    since_unix_ms = clock.unix_ms() - LOSS_REPORT_WINDOW_MS
    for voters_only in (True, False):  # the other hosts are only needed to fill a gap
        history = collect_history(directory, bytes_max=STATUS_BYTES_MAX, voters_only=voters_only)
        # Every change of primary rewrites the state file, so its age also dates the changes without a record.
        is_recent = saved_unix_ms >= since_unix_ms
        gaps = find_recent_gaps(history.failovers, cluster_map, since_unix_ms) if is_recent else []
        if not gaps:
            break
    return attrs.evolve(history, missing=(*history.missing, *(gap.text for gap in gaps))), cluster_map


def collect_gaps(directory: ClusterDirectory, *, with_doubts: bool = False) -> list[str]:
    """Describe each gap in the history of all hosts. `with_doubts` also reports unavailable hosts and missing
    oldest records, although the oldest records can be missing without any fault.
    """
    try:
        cluster_map = load_cluster_map(directory)
    except SupervisorError as exc:
        return [f"cannot check for missing records: {exc}"] if with_doubts else []
    history = collect_history(directory, bytes_max=HISTORY_BYTES_MAX)
    gaps = [gap for gap in find_gaps(history.failovers, cluster_map) if with_doubts or 1 not in gap.seqs]
    doubts = history.missing if with_doubts else ()
    return [*doubts, *(f"{gap.text}, so lost writes may be unreported" for gap in gaps)]


def find_recent_gaps(
    failovers: Sequence[FailoverRecord], cluster_map: ClusterMap, since_unix_ms: int
) -> list[Gap]:
    """Return the gaps that may hide a loss of writes since `since_unix_ms`."""
    log = cluster_map.failover_log
    lossless_log_id = log.log_id if log.log_id and log.last_loss_unix_ms < since_unix_ms else None
    gaps = find_gaps(failovers, cluster_map)
    return [gap for gap in gaps if gap.unix_ms >= since_unix_ms and gap.log_id != lossless_log_id]


def find_gaps(failovers: Sequence[FailoverRecord], cluster_map: ClusterMap) -> list[Gap]:
    """Return the gaps in `failovers`, which must include the records in the map's log."""
    return [*_numbered_gaps(failovers), *_unnumbered_gaps(failovers, cluster_map)]


def _numbered_gaps(failovers: Sequence[FailoverRecord]) -> Iterator[Gap]:
    last_seqs: dict[str, int] = {}
    for each in sorted(failovers, key=lambda each: each.seq):
        if seqs := range(last_seqs.get(each.log_id, 0) + 1, each.seq):
            text = (
                f"records are missing: {pluralize(len(seqs), 'promotion')} before {format_time(each.unix_ms)}"
            )
            yield Gap(text=text, unix_ms=each.unix_ms, log_id=each.log_id, seqs=seqs)
        last_seqs[each.log_id] = each.seq


def _unnumbered_gaps(failovers: Sequence[FailoverRecord], cluster_map: ClusterMap) -> Iterator[Gap]:
    """Find the promotions that lack a record and occurred while the map had no failover log."""
    recorded = {each.after_run_id for each in failovers}
    # A record of a release before 0.5.0 has no run ids, so it may fill any earlier gap.
    unlinked_unix_ms = max((each.unix_ms for each in failovers if not each.shard_id), default=-1)
    following = {
        shard.shard_id: (shard.primary_run_id, cluster_map.failover_log.log_id, clock.unix_ms())
        for shard in cluster_map.shards
    }
    for each in sorted(failovers, key=lambda each: each.map_version, reverse=True):
        if each.map_version > cluster_map.version:
            continue
        run_id, log_id, unix_ms = following.get(each.shard_id, ("", "", 0))
        is_numbered = each.log_id and each.log_id == log_id
        if run_id and run_id not in recorded and not is_numbered and each.unix_ms > unlinked_unix_ms:
            text = (
                f"records are missing: the primary of {each.slots} changed after {format_time(each.unix_ms)}"
            )
            yield Gap(text=text, unix_ms=unix_ms)
        following[each.shard_id] = each.before_run_id, each.log_id, each.unix_ms

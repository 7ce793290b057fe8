"""`history.replica`: the recent failover records of all hosts, which outlive the host that wrote them.

The file also holds a *marker* for each shard: a record that names the last primary seen in the cluster map.
It outlives the shard, and so reveals that the records of a removed shard are missing.
"""

from collections.abc import Iterable
from functools import partial
from pathlib import Path

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.runtime.files import replace_file
from pycluster.shared_state.history import (
    HISTORY_BYTES_MAX,
    FailoverRecord,
    parse_failover_records,
    read_last_lines,
    to_json_line,
)

REPLICA_FILE_NAME = "history.replica"
RECORDS_MAX = 2_000
"""The file keeps this many of the newest records."""
MARKER_REASON = "marker"


def read_replicated(directory: Path, bytes_max: int = HISTORY_BYTES_MAX) -> list[FailoverRecord]:
    """Return the records in the last `bytes_max` bytes of the file, oldest first. Raises `OSError`."""
    return parse_failover_records(read_last_lines(directory / REPLICA_FILE_NAME, bytes_max))


def store_replicated(directory: Path, lines: Iterable[str], source: HostRecord) -> None:
    """Durably add the history lines of the host `source` to the file. Blocks. Raises `OSError`."""
    _store(directory, [with_address(each, source) for each in parse_failover_records(lines)])


def store_markers(directory: Path, cluster_map: ClusterMap, unix_ms: int) -> None:
    """Durably update the markers of the map's shards. Blocks. Raises `OSError`."""
    markers = [
        FailoverRecord(
            unix_ms=unix_ms,
            slots=shard.display_name,
            reason=MARKER_REASON,
            before=None,
            after=primary.name,
            after_at=f"{primary.host}:{primary.port}",
            offsets={},
            decided_ms=0,
            counted_ms=0,
            shard_id=shard.shard_id,
            map_version=shard.config_epoch,
            after_run_id=shard.primary_run_id,
        )
        for shard in cluster_map.shards
        if shard.primary_run_id
        for primary in [cluster_map.members_by_id[shard.primary_id]]
    ]
    _store(directory, markers)


def is_marker(record: FailoverRecord) -> bool:
    """Return whether a record is a shard's marker instead of a change of primary."""
    return record.reason == MARKER_REASON


def _store(directory: Path, received: Iterable[FailoverRecord]) -> None:
    stored = read_replicated(directory)
    merged = merge_records([*stored, *received])[-RECORDS_MAX:]
    if merged != stored:
        replace_file(directory / REPLICA_FILE_NAME, "".join(map(to_json_line, merged)).encode())


def merge_records(records: Iterable[FailoverRecord]) -> list[FailoverRecord]:
    """Return one record for each change, oldest first: the most complete record, or else the first. Of a
    shard's markers, return the latest.
    """
    best: dict[tuple[object, ...], FailoverRecord] = {}
    for each in records:
        key = _change_key(each)
        best[key] = max(best.get(key, each), each, key=_completeness)
    return sorted(best.values(), key=lambda each: each.unix_ms)


def _change_key(record: FailoverRecord) -> tuple[object, ...]:
    if is_marker(record):
        return (record.shard_id,)
    if record.after_run_id:
        return record.shard_id, record.map_version, record.after_run_id
    # Earlier releases record no run ids.
    return record.unix_ms, record.slots, record.before, record.after


def _completeness(record: FailoverRecord) -> tuple[int, bool, bool]:
    return record.map_version, not record.is_unconfirmed, record.first_write_ms is not None


def with_address(failover: FailoverRecord, host: HostRecord) -> FailoverRecord:
    """Add the host's address to a record written while the cluster had only one host. Such a record names
    nodes by port only.
    """
    if failover.after_at:
        return failover
    address_of = partial("{}:{}".format, host.bus_host)
    before_at = "" if failover.before is None else address_of(failover.before)
    return attrs.evolve(failover, before_at=before_at, after_at=address_of(failover.after))

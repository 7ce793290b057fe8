"""`history.replica`: the recent failover records of all hosts, which outlive the host that wrote them."""

from collections.abc import Iterable
from functools import partial
from pathlib import Path

import attrs

from pycluster.cluster.map.cluster_map import HostRecord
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


def read_replicated(directory: Path, bytes_max: int = HISTORY_BYTES_MAX) -> list[FailoverRecord]:
    """Return the records in the last `bytes_max` bytes of the file, oldest first. Raises `OSError`."""
    return parse_failover_records(read_last_lines(directory / REPLICA_FILE_NAME, bytes_max))


def store_replicated(directory: Path, lines: Iterable[str], source: HostRecord) -> None:
    """Durably add the history lines of the host `source` to the file. Blocks. Raises `OSError`."""
    stored = read_replicated(directory)
    received = [with_address(each, source) for each in parse_failover_records(lines)]
    merged = merge_records([*stored, *received])[-RECORDS_MAX:]
    if merged != stored:
        replace_file(directory / REPLICA_FILE_NAME, "".join(map(to_json_line, merged)).encode())


def merge_records(records: Iterable[FailoverRecord]) -> list[FailoverRecord]:
    """Return one record for each change, oldest first: the most complete record, or else the first."""
    best: dict[tuple[object, ...], FailoverRecord] = {}
    for each in records:
        key = _change_key(each)
        best[key] = max(best.get(key, each), each, key=_completeness)
    return sorted(best.values(), key=lambda each: each.unix_ms)


def _change_key(record: FailoverRecord) -> tuple[object, ...]:
    if record.after_run_id:
        return record.shard_id, record.map_version, record.after_run_id
    # Earlier releases record no run ids.
    return record.unix_ms, record.slots, record.before, record.after


def _completeness(record: FailoverRecord) -> tuple[bool, bool]:
    return not record.is_unconfirmed, record.first_write_ms is not None


def with_address(failover: FailoverRecord, host: HostRecord) -> FailoverRecord:
    """Add the host's address to a record written while the cluster had only one host. Such a record names
    nodes by port only.
    """
    if failover.after_at:
        return failover
    address_of = partial("{}:{}".format, host.bus_host)
    before_at = "" if failover.before is None else address_of(failover.before)
    return attrs.evolve(failover, before_at=before_at, after_at=address_of(failover.after))

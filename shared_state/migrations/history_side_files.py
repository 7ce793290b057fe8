"""The failover history of releases before 0.6.0, which kept records in three side files.

`history.proposed` has the promotions that were being committed, `history.pending` has the committed ones that
awaited their first write, and `history.replica` has the records of other hosts.
"""

import json
import logging
from collections.abc import Sequence
from pathlib import Path

import attrs

from pycluster.cluster.history.record import FailoverRecord, parse_record
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.shared_state.history import (
    HISTORY_BYTES_MAX,
    HISTORY_FILE_NAME,
    HistoryFile,
    merge_records,
    parse_failover_records,
    read_history,
    read_last_lines,
    rotated_path,
)

log = logging.getLogger(__name__)

SIDE_FILE_NAMES = ("history.proposed", "history.pending", "history.replica")
COMPARED_BYTES_MAX = 2 * 1024 * 1024
"""The size of the history's tail that is searched for the side files' records (at most about 2,000)."""
_MARKER_REASON = "marker"
"""Marks a line of `history.replica` that only names a shard's last primary."""


def migrate_side_files(directory: Path, cluster_map: ClusterMap) -> None:
    """Move the side files' records to the history. After a failure, which is logged, the files are kept."""
    paths = [path for name in SIDE_FILE_NAMES if (path := directory / name).exists()]
    if not paths:
        return
    history = HistoryFile(directory / HISTORY_FILE_NAME)
    # The other hosts' records are old, and must not displace the recent ones from the end of the history.
    rotated = HistoryFile(rotated_path(history.path), is_rotated=True)
    try:
        written = {each.key for each in read_history(history.path, bytes_max=COMPARED_BYTES_MAX)}
        missing = [each for each in read_side_files(directory, cluster_map) if each.key not in written]
        is_appended = all((rotated if each.is_replicated else history).append(each) for each in missing)
        if is_appended and history.sync():
            for path in paths:
                path.unlink()
    except OSError as exc:
        log.error("cannot move the records of %s to the history: %s", ", ".join(map(str, paths)), exc)


def read_side_files(directory: Path, cluster_map: ClusterMap | None) -> list[FailoverRecord]:
    """Return the records in the side files, some of which the history may have too. Raises `OSError`."""
    proposed, pending, replica = (
        read_last_lines(directory / name, HISTORY_BYTES_MAX) for name in SIDE_FILE_NAMES
    )
    own = parse_failover_records(pending)
    if proposed:
        # A proposal has an earlier time than its committed record.
        committed = [*own, *read_history(directory / HISTORY_FILE_NAME, bytes_max=COMPARED_BYTES_MAX)]
        last_unix_ms = {(each.slots, each.after): each.unix_ms for each in merge_records(committed)}
        proposals = filter(None, (_proposed_record(line, cluster_map) for line in proposed))
        own += [each for each in proposals if last_unix_ms.get((each.slots, each.after), -1) < each.unix_ms]
    others = [
        attrs.evolve(each, is_replicated=True)
        for each in parse_failover_records(replica)
        if each.reason != _MARKER_REASON
    ]
    return merge_records([*own, *others])


def _proposed_record(line: str, cluster_map: ClusterMap | None) -> FailoverRecord | None:
    """Return the record of a proposal, unless the committed map proves that it failed."""
    try:
        fields = json.loads(line)
        record = parse_record(json.dumps(fields["record"]))
        version, epoch, run_id = int(fields["version"]), int(fields["config_epoch"]), fields["run_id"]
        shard = None if cluster_map is None else cluster_map.shards_by_id.get(fields["shard_id"])
    except ValueError, TypeError, KeyError:
        log.warning("skipped a corrupt line in the proposed failovers: %.80s", line)
        return None
    if record is not None and cluster_map is not None and cluster_map.version >= version:
        if shard is not None and (shard.primary_run_id, shard.config_epoch) == (run_id, epoch):
            return record
        is_unchanged = shard is not None and (shard.entry_version < version or shard.config_epoch < epoch)
        if is_unchanged or cluster_map.version == version:
            return None
    return record and attrs.evolve(record, is_unconfirmed=True)


def without_refuted_changes(records: Sequence[FailoverRecord]) -> list[FailoverRecord]:
    """Drop each unconfirmed change whose old primary was still the primary at the shard's next change.

    `records` must be ordered oldest first.
    """

    def is_refuted(index: int, change: FailoverRecord) -> bool:
        if not (change.is_unconfirmed and change.before_id) or change.before_id == change.after_id:
            return False
        later = (each.before_id for each in records[index + 1 :] if not each.is_unconfirmed)
        replaced = next((each for each in later if each in (change.before_id, change.after_id)), None)
        return replaced == change.before_id

    return [each for index, each in enumerate(records) if not is_refuted(index, each)]

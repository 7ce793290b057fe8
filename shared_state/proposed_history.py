"""`history.proposed`: a write-ahead log of the changes of primary that are being committed.

A proposal can be committed although its bus exits or stops being the coordinator first. The controller then
reports no change, so the record is added to the history when a committed map shows the outcome.
"""

import json
import logging
from collections.abc import Container

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.view import ShardId
from pycluster.shared_state.history import (
    HISTORY_BYTES_MAX,
    FailoverRecord,
    HistoryFile,
    parse_failover_records,
    read_history,
    read_last_lines,
)

log = logging.getLogger(__name__)


@attrs.frozen(kw_only=True)
class _Proposal:
    """A record, and the shard's primary and config epoch in the proposed version of the map."""

    version: int
    shard_id: ShardId
    run_id: str | None
    config_epoch: int
    record: FailoverRecord

    def is_in(self, cluster_map: ClusterMap) -> bool:
        """Whether the map has this promotion. The epoch distinguishes it from that of another coordinator."""
        shard = cluster_map.shards_by_id.get(self.shard_id)
        promotion = (self.run_id, self.config_epoch)
        return shard is not None and (shard.primary_run_id, shard.config_epoch) == promotion


class ProposedHistory:
    """The proposed records of one history file, including the previous bus's. Only the bus uses them."""

    def __init__(self, history: HistoryFile) -> None:
        self._history = history
        self._file = HistoryFile(history.path.with_suffix(".proposed"))
        self._proposals: dict[tuple[int, ShardId], _Proposal] = {}

    def recover(self) -> None:
        """Load the previous bus's proposals, after `PendingHistory.recover`. A failure is logged."""
        try:
            lines = read_last_lines(self._file.path, HISTORY_BYTES_MAX)
            recorded = read_history(self._history.path) if lines else []
        except OSError as exc:
            log.error("cannot recover the records in %s: %s", self._file.path, exc)
            return
        for proposal in filter(None, map(_parse, lines)):
            record = proposal.record
            if not any(
                each.unix_ms >= record.unix_ms and (each.slots, each.after) == (record.slots, record.after)
                for each in recorded
            ):
                self._proposals[proposal.version, proposal.shard_id] = proposal
        self._remove_unused_file()

    def has(self, version: int, shard_id: ShardId) -> bool:
        """Return whether a shard's change in this version of the map has been added."""
        return (version, shard_id) in self._proposals

    def add(self, version: int, shard: ShardRecord, record: FailoverRecord) -> None:
        """Store the record of a change before this version of the map is saved or sent."""
        self._proposals[version, shard.shard_id] = proposal = _Proposal(
            version=version,
            shard_id=shard.shard_id,
            run_id=shard.primary_run_id,
            config_epoch=shard.config_epoch,
            record=record,
        )
        self._file.append(proposal)

    def resolve(self, committed: ClusterMap, reported: Container[Incarnation]) -> list[FailoverRecord]:
        """Drop the proposals that `committed` decides. Append the committed ones to the history, except for
        new primaries that the controller has `reported`, and return the appended records.
        """
        decided = [self._proposals.pop(key) for key in [*self._proposals] if key[0] <= committed.version]
        records = [
            each.record
            for each in decided
            if each.is_in(committed) and committed.shards_by_id[each.shard_id].primary not in reported
        ]
        for record in records:
            self._history.append(record)
        if decided:
            self._remove_unused_file()
        return records

    def _remove_unused_file(self) -> None:
        try:
            if not self._proposals:
                self._file.path.unlink(missing_ok=True)
        except OSError as exc:
            log.error("cannot remove %s: %s", self._file.path, exc)


def _parse(line: str) -> _Proposal | None:
    try:
        fields = json.loads(line)
        [record] = parse_failover_records([json.dumps(fields.pop("record"))])
        return _Proposal(**fields, record=record)
    except (ValueError, TypeError, KeyError, AttributeError):
        log.warning("skipped a corrupt line in the proposed failovers: %.80s", line)
        return None

"""`history.proposed`: a write-ahead log of the changes of primary that are being committed.

A proposal can be committed although its bus exits or stops being the coordinator first. The controller then
reports no change, so the record is added to the history when a committed map shows the outcome. The log
is fsynced before the commit and kept until the history has been fsynced, so records survive a power failure.
"""

import json
import logging
from collections.abc import Iterable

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

    def is_refuted_by(self, cluster_map: ClusterMap) -> bool:
        """Whether a committed map that lacks this promotion proves that it was never committed."""
        shard = cluster_map.shards_by_id.get(self.shard_id)
        return cluster_map.version == self.version or (
            shard is not None
            and (shard.entry_version < self.version or shard.config_epoch < self.config_epoch)
        )


class ProposedHistory:
    """The proposed records of one history file, including the previous bus's. Only the bus writes them.

    Attributes:
        added_count: The number of calls to `add`.
    """

    def __init__(self, history: HistoryFile) -> None:
        self._history = history
        self._file = HistoryFile(history.path.with_suffix(".proposed"))
        self._proposals: dict[tuple[int, ShardId], _Proposal] = {}
        self._has_file = False
        self.added_count = 0

    def recover(self, pending: Iterable[FailoverRecord] = ()) -> None:
        """Load the previous bus's proposals that are neither in the history nor `pending`. A failure is
        logged.
        """
        try:
            lines = read_last_lines(self._file.path, HISTORY_BYTES_MAX)
            recorded = [*read_history(self._history.path), *pending] if lines else []
        except OSError as exc:
            log.error("cannot recover the records in %s: %s", self._file.path, exc)
            return
        self._has_file = bool(lines)
        for proposal in filter(None, map(_parse, lines)):
            record = proposal.record
            if not any(
                each.unix_ms >= record.unix_ms and (each.slots, each.after) == (record.slots, record.after)
                for each in recorded
            ):
                self._proposals[proposal.version, proposal.shard_id] = proposal

    def undecided(self) -> list[FailoverRecord]:
        """Return the records of the proposals whose outcome is not known yet, marked as unconfirmed."""
        return [attrs.evolve(each.record, is_unconfirmed=True) for each in self._proposals.values()]

    def has(self, version: int, shard_id: ShardId) -> bool:
        """Return whether a shard's change in this version of the map has been added."""
        return (version, shard_id) in self._proposals

    def add(self, version: int, shard: ShardRecord, record: FailoverRecord) -> None:
        """Store the record of a change. Call `sync` before this version of the map is saved or sent."""
        self._proposals[version, shard.shard_id] = proposal = _Proposal(
            version=version,
            shard_id=shard.shard_id,
            run_id=shard.primary_run_id,
            config_epoch=shard.config_epoch,
            record=record,
        )
        self._file.append(proposal)
        self._has_file = True
        self.added_count += 1

    def sync(self) -> None:
        """Make the added records durable. Blocks, and may run in another thread. A failure is logged."""
        self._file.sync()

    def resolve(self, committed: ClusterMap, reported: Iterable[Incarnation]) -> list[FailoverRecord]:
        """Drop the proposals up to the version of `committed`, and return the records that this appends to
        the history.

        Refuted proposals and new primaries that the controller has `reported` are skipped. If the shard has
        changed again, the map does not show the outcome, and the record is marked as unconfirmed.
        """
        decided = [self._proposals.pop(key) for key in [*self._proposals] if key[0] <= committed.version]
        reported_run_ids = {each.run_id for each in reported}
        records = [
            attrs.evolve(each.record, is_unconfirmed=not each.is_in(committed))
            for each in decided
            if each.run_id not in reported_run_ids
            and (each.is_in(committed) or not each.is_refuted_by(committed))
        ]
        for record in records:
            self._history.append(record)
        return records

    @property
    def is_file_obsolete(self) -> bool:
        """Whether the file exists and holds only resolved proposals."""
        return self._has_file and not self._proposals

    def remove_file(self) -> None:
        """Remove the obsolete file, once its records are durable in the history. A failure is logged."""
        self._has_file = False
        try:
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

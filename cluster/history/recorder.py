"""Commits each promotion together with its record, and collects the records of the committed maps."""

from collections.abc import Callable, Iterable

import attrs

from pycluster.cluster.consensus.proposer import Coordinator, Proposal
from pycluster.cluster.history.loss import may_have_lost_writes
from pycluster.cluster.history.record import (
    FailoverRecord,
    Observation,
    encode_record,
    failover_record,
    logged_records,
)
from pycluster.cluster.map.changes import Change, PromotePrimary, RecordLoss
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.failover_log import NO_FAILOVER_LOG, LogEntry
from pycluster.cluster.map.primary_change import PrimaryChange


@attrs.frozen
class CommittedFailover:
    """A record for this host's history file. `change` is None unless this bus has committed it."""

    record: FailoverRecord
    change: PrimaryChange | None = None


@attrs.frozen(kw_only=True)
class RecordedPromotion:
    """Promote a primary, record its loss in the shard, and append its record to the failover log."""

    promotion: PromotePrimary
    change: PrimaryChange
    observed: Observation
    coordinator_id: HostId

    def apply(self, draft: ClusterMap) -> ClusterMap:
        draft = self.promotion.apply(draft)
        loss = self.change.loss.at(self.observed.unix_ms)
        draft = RecordLoss(shard_id=self.change.shard_id, loss=loss).apply(draft)
        record = failover_record(self.change, draft, self.observed)
        entry = LogEntry(
            version=draft.version, coordinator_id=self.coordinator_id, data=encode_record(record)
        )
        loss_unix_ms = record.unix_ms if may_have_lost_writes(record) else 0
        return attrs.evolve(draft, failover_log=draft.failover_log.append(entry, loss_unix_ms=loss_unix_ms))


class FailoverRecorder:
    """One host's part of the failover history. It returns each committed record once.

    Records are identified by their content and not by their sequence numbers, which can repeat after
    `recover` or the restore of a directory.

    Attributes:
        observe: Supplies the facts about a promotion that only the bus process has.
    """

    def __init__(self, host_id: HostId, cluster_map: ClusterMap) -> None:
        self.observe: Callable[[PrimaryChange], Observation] = lambda _change: Observation()
        self._host_id = host_id
        self._log = NO_FAILOVER_LOG
        self._proposals: list[tuple[Proposal, RecordedPromotion]] = []
        self._committed: list[CommittedFailover] = []
        self._written: frozenset[object] = frozenset()
        self.handle_cluster_map(cluster_map)

    def skip_written(self, written: Iterable[FailoverRecord]) -> None:
        """Discard the records that an earlier bus has already written to the history file. The file may be
        ahead of the saved map.
        """
        self._written = frozenset(each.key for each in written)

    def take_committed(self) -> list[CommittedFailover]:
        """Take the records that have been committed since the last call, in map order."""
        committed, self._committed = self._committed, []
        return [each for each in committed if each.record.key not in self._written]

    def propose(self, changes: Iterable[Change], coordinator: Coordinator) -> None:
        """Propose the controller's changes, each promotion with its record."""
        for each in changes:
            if not isinstance(each, PromotePrimary) or each.change is None:
                coordinator.propose(each)
                continue
            recorded = RecordedPromotion(
                promotion=each,
                change=each.change,
                observed=self.observe(each.change),
                coordinator_id=self._host_id,
            )
            if (proposal := coordinator.propose(recorded)) is not None:
                self._proposals = [entry for entry in self._proposals if not entry[0].problem]
                self._proposals.append((proposal, recorded))

    def handle_cluster_map(self, cluster_map: ClusterMap) -> None:
        """Collect the new records of a committed map."""
        own = {each.change.shard_id: each for proposal, each in self._proposals if proposal.is_committed}
        # If another coordinator has changed the shard, a late quorum for this host's proposal adds no record.
        self._proposals = [
            (proposal, each)
            for proposal, each in self._proposals
            if (shard := cluster_map.shards_by_id.get(each.change.shard_id))
            and shard.entry_version == each.promotion.entry_version
        ]
        log = cluster_map.failover_log
        if log.log_id and log is not self._log:
            for record in logged_records(cluster_map, self._host_id, skipped=frozenset(self._log.entries)):
                promotion = own.pop(record.shard_id, None)
                self._committed.append(CommittedFailover(record, promotion.change if promotion else None))
            self._log = log
        self._committed += (
            CommittedFailover(failover_record(each.change, cluster_map, each.observed), each.change)
            for each in own.values()
        )

"""The record of a change of primary, and its encodings for the history file and the cluster map."""

import json
import zlib
from collections.abc import Container, Iterator, Mapping
from typing import Any

import attrs

from pycluster.cluster.controller.failover_waits import COMMIT_WAIT
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord
from pycluster.cluster.map.failover_log import LogEntry
from pycluster.cluster.map.primary_change import PrimaryChange
from pycluster.cluster.view import NodeId
from pycluster.cluster.wire import LATER

RECORD_BYTES_MAX = 1024 * 1024
"""The limit for decompressing a log entry."""


@attrs.frozen(kw_only=True)
class FailoverRecord:
    """The record of one failover or switchover: one line of the history file.

    Attributes:
        unix_ms: When the change was proposed.
        slots: The shard's slots, such as `0-5460`, or its plain port, such as `port 6379`.
        reason: `handed over` (a switchover), `exited`, `hung`, `not heard` (the primary's host is
            unreachable) or `unreachable` (its replicas cannot connect to it). After a full stop, it is
            `started` if the same node is primary again, and `stopped` otherwise. A shard's first primary also
            has `started`.
        before: The old primary's name, or None if there was none.
        after: The new primary's name.
        command: The command that the old primary was executing when it failed; empty if none or unknown.
        offsets: The offsets of the candidates that were compared, by name.
        lost_bytes: How much of the old primary's replication stream the new primary lacks; None if unknown.
        decided_ms: The time from the failure (or the request) to the choice of the new primary.
        counted_ms: The time from the same start to the commit. Only the coordinator measures it.
        first_write_ms: The time from the same start to the new primary's first write; None if there was no
            write within a second, or the new primary is not on the coordinator's host.
        waits_ms: The cause and duration of each wait, in order. This includes waits before the old
            primary was known to have failed, such as for its lease to expire.
        before_id, after_id: The node ids of the old and new primary, if the cluster has several hosts.
        before_at, after_at: Their addresses as `HOST:PORT`, if the cluster has several hosts.
        is_unconfirmed: A release before 0.6.0 proposed the change, and did not learn the outcome.
        shard_id, map_version: The shard, and the version of the cluster map with the change.
        before_run_id, after_run_id: The run ids of the old and new primary, which link a shard's records.
        out_of_sync_keys: The new primary's key count, if it had restarted or was not an in-sync replica.
        log_id, seq: The failover log that had the record, and the record's sequence number in it. They are
            unset if the map had no log.
        is_replicated: Another host was the coordinator.
    """

    unix_ms: int
    slots: str
    reason: str
    before: str | None
    after: str
    command: str = ""
    offsets: Mapping[str, int]
    lost_bytes: int | None = None
    decided_ms: int
    counted_ms: int | None
    first_write_ms: int | None = None
    waits_ms: Mapping[str, int] = attrs.field(factory=dict)
    before_id: NodeId = attrs.field(default="", metadata={LATER: True})
    after_id: NodeId = attrs.field(default="", metadata={LATER: True})
    before_at: str = attrs.field(default="", metadata={LATER: True})
    after_at: str = attrs.field(default="", metadata={LATER: True})
    is_unconfirmed: bool = attrs.field(default=False, metadata={LATER: True})
    shard_id: str = attrs.field(default="", metadata={LATER: True})
    map_version: int = attrs.field(default=0, metadata={LATER: True})
    before_run_id: str = attrs.field(default="", metadata={LATER: True})
    after_run_id: str = attrs.field(default="", metadata={LATER: True})
    out_of_sync_keys: int | None = attrs.field(default=None, metadata={LATER: True})
    log_id: str = attrs.field(default="", metadata={LATER: True})
    seq: int = attrs.field(default=0, metadata={LATER: True})
    is_replicated: bool = attrs.field(default=False, metadata={LATER: True})

    @property
    def key(self) -> tuple[object, ...]:
        """The identity of the change, which is the same in the records of all hosts."""
        if self.after_run_id:
            return self.shard_id, self.map_version, self.after_run_id
        # Releases before 0.5.0 record no run ids.
        return self.unix_ms, self.slots, self.before, self.after


@attrs.frozen(kw_only=True)
class Observation:
    """The facts about a promotion that come from the coordinator's clock, processes and disk.

    Attributes:
        exit_reason: `exited` or `hung` if the old primary ran on this host, and otherwise empty.
        command: The command that the old primary was executing.
        lost_bytes: The loss after a full stop, which the controller does not know.
    """

    unix_ms: int = 0
    exit_reason: str = ""
    command: str = ""
    lost_bytes: int | None = None


def failover_record(change: PrimaryChange, cluster_map: ClusterMap, observed: Observation) -> FailoverRecord:
    """Build the record of a promotion from the map version that contains it."""
    members, names = cluster_map.members_by_id, cluster_map.display_names_by_id
    before_id = "" if change.old_primary is None else change.old_primary.node_id
    after_id = change.new_primary.node_id
    has_hosts = len(cluster_map.hosts) > 1
    spans_hosts = len({member.host_id for member in cluster_map.members}) > 1
    return FailoverRecord(
        unix_ms=observed.unix_ms,
        slots=cluster_map.shards_by_id[change.shard_id].display_name,
        reason=_reason(change, observed, cluster_map),
        before=members[before_id].name if before_id in members else None,
        after=members[after_id].name,
        command=observed.command,
        # An earlier change of the same version may have removed a candidate.
        offsets={names.get(node_id, node_id[:8]): offset for node_id, offset in change.offsets.items()},
        lost_bytes=observed.lost_bytes if change.lost_bytes is None else change.lost_bytes,
        decided_ms=change.decided_ms - change.began_ms,
        counted_ms=None,
        waits_ms=change.waits_ms,
        before_id=before_id if has_hosts else "",
        after_id=after_id if has_hosts else "",
        before_at=names.get(before_id, "") if spans_hosts else "",
        after_at=names[after_id] if spans_hosts else "",
        shard_id=change.shard_id,
        map_version=cluster_map.version,
        before_run_id="" if change.old_primary is None else change.old_primary.run_id,
        after_run_id=change.new_primary.run_id,
        out_of_sync_keys=change.out_of_sync_keys,
    )


def _reason(change: PrimaryChange, observed: Observation, cluster_map: ClusterMap) -> str:
    if change.is_planned:
        return "handed over"
    if change.is_partitioned:
        return "unreachable"
    if change.old_primary is None:
        return "started"
    if change.is_cold_start:
        return "started" if change.old_primary.node_id == change.new_primary.node_id else "stopped"
    before = cluster_map.members_by_id.get(change.old_primary.node_id)
    is_fenced = before is not None and before.host_id in cluster_map.fenced_hosts
    return observed.exit_reason or ("not heard" if is_fenced else "exited")


def with_commit_time(record: FailoverRecord, counted_ms: int) -> FailoverRecord:
    """Add the time from the start of the change to its commit."""
    waits_ms = dict(record.waits_ms)
    if commit_ms := waits_ms.pop(COMMIT_WAIT, 0) + counted_ms - record.decided_ms:
        waits_ms[COMMIT_WAIT] = commit_ms
    return attrs.evolve(record, counted_ms=counted_ms, waits_ms=waits_ms)


def with_address(record: FailoverRecord, host: HostRecord) -> FailoverRecord:
    """Add the coordinator's address to a record from the time when the cluster had only one host. Such a
    record names nodes by port only. `host` is ignored if it has only replicated the record.
    """
    if record.after_at or record.is_replicated:
        return record
    before_at = "" if record.before is None else f"{host.bus_host}:{record.before}"
    return attrs.evolve(record, before_at=before_at, after_at=f"{host.bus_host}:{record.after}")


def encode_record(record: FailoverRecord) -> bytes:
    """Encode a record for a log entry."""
    return zlib.compress(to_json_line(record).encode())


def logged_records(
    cluster_map: ClusterMap, host_id: HostId, *, skipped: Container[LogEntry] = ()
) -> Iterator[FailoverRecord]:
    """Yield the records in the map's log, as the host `host_id` writes them. An invalid entry is omitted, and
    so is reported as a gap.
    """
    log = cluster_map.failover_log
    for seq, entry in enumerate(log.entries, start=log.first_seq):
        if entry in skipped or (record := _decode_record(entry.data)) is None:
            continue
        is_replicated = entry.coordinator_id != host_id
        if is_replicated and (coordinator := cluster_map.hosts_by_id.get(entry.coordinator_id)):
            record = with_address(record, coordinator)
        yield attrs.evolve(record, log_id=log.log_id, seq=seq, is_replicated=is_replicated)


def _decode_record(data: bytes) -> FailoverRecord | None:
    try:
        return parse_record(zlib.decompressobj().decompress(data, RECORD_BYTES_MAX))
    except zlib.error:
        return None


def parse_record(line: str | bytes) -> FailoverRecord | None:
    """Parse a history line, ignoring the fields of later releases. Return None if the line is corrupt."""
    try:
        return FailoverRecord(**{name: value for name, value in json.loads(line).items() if name in _FIELDS})
    except ValueError, TypeError, AttributeError:
        return None


_FIELDS = frozenset(attrs.fields_dict(FailoverRecord))


def to_json_line(record: attrs.AttrsInstance) -> str:
    """Serialize a record as one line, including the line break."""
    return json.dumps(attrs.asdict(record, filter=_should_serialize), ensure_ascii=False) + "\n"


def _should_serialize(field: attrs.Attribute[Any], value: object) -> bool:
    """Whether to serialize a field. The optional fields are omitted at their defaults."""
    return LATER not in field.metadata or value != field.default

"""`history.jsonl`: a record of every change of primary, with its cause, possible data loss and timing."""

import json
import logging
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import attrs

from pycluster.cluster.controller.failover_waits import COMMIT_WAIT
from pycluster.cluster.controller.shard_controller import PrimaryChange
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.view import NodeId
from pycluster.cluster.wire import LATER
from pycluster.runtime.files import sync_directory
from pycluster.runtime.parsing.text import split_lines

log = logging.getLogger(__name__)

HISTORY_FILE_NAME = "history.jsonl"
PENDING_FILE_NAME = "history.pending"
LEGACY_HISTORY_FILE_NAME = "history.log"
"""The file's name in earlier releases. The file was renamed because log rotation tools deleted the
history.
"""
HISTORY_BYTES_MAX = 16 * 1024 * 1024
"""The file is rotated at this size, and one rotated file is kept."""


@attrs.frozen(kw_only=True)
class FailoverRecord:
    """The record of one failover or switchover: one line of the file.

    Attributes:
        unix_ms: When the change was committed.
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
        counted_ms: The time from the same start to the commit.
        first_write_ms: The time from the same start to the new primary's first write; None if there was no
            write within a second.
        waits_ms: What the change waited for, in order, with the durations. This includes waits before the old
            primary was known to have failed, such as for its lease to expire.
        before_id, after_id: The node ids of the old and new primary, if the cluster has several hosts.
        before_at, after_at: Their addresses as `HOST:PORT`, if the cluster has several hosts.
        is_unconfirmed: The change was proposed, but it is unknown whether it was committed.
        shard_id, map_version: The shard, and the version of the cluster map with the change.
        before_run_id, after_run_id: The run ids of the old and new primary, which link a shard's records.
        out_of_sync_keys: The new primary's key count, if it had restarted or was not an in-sync replica.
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
    counted_ms: int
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


def failover_record(
    change: PrimaryChange, cluster_map: ClusterMap, *, counted_ms: int, **observed: object
) -> FailoverRecord:
    """Build the record of a primary change. `counted_ms` and `observed` supply the fields that the controller
    does not know.
    """
    decided_ms, waits_ms = change.decided_ms - change.began_ms, dict(change.waits_ms)
    if commit_ms := waits_ms.pop(COMMIT_WAIT, 0) + counted_ms - decided_ms:
        waits_ms[COMMIT_WAIT] = commit_ms
    names = {member.node_id: member.name for member in cluster_map.members}
    shard = cluster_map.shards_by_id[change.shard_id]
    before_id = "" if change.old_primary is None else change.old_primary.node_id
    after_id = change.new_primary.node_id
    fields: dict[str, object] = {
        "slots": shard.display_name,
        "before": names.get(before_id),
        "after": names[after_id],
        "offsets": {
            cluster_map.display_names_by_id[node_id]: offset for node_id, offset in change.offsets.items()
        },
        "lost_bytes": change.lost_bytes,
        "out_of_sync_keys": change.out_of_sync_keys,
        "decided_ms": decided_ms,
        "counted_ms": counted_ms,
        "waits_ms": waits_ms,
        "shard_id": change.shard_id,
        "map_version": cluster_map.version,
        "before_run_id": "" if change.old_primary is None else change.old_primary.run_id,
        "after_run_id": change.new_primary.run_id,
        **observed,
    }
    if len(cluster_map.hosts) > 1:
        fields |= {"before_id": before_id, "after_id": after_id}
    if len({member.host_id for member in cluster_map.members}) > 1:
        fields |= {
            "before_at": cluster_map.display_names_by_id.get(before_id, ""),
            "after_at": cluster_map.display_names_by_id[after_id],
        }
    return FailoverRecord(**fields)  # type: ignore[arg-type]


class HistoryFile:
    """Appends JSON lines to a file. A write error is logged and loses only that line."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def append(self, line: attrs.AttrsInstance) -> None:
        """Append one record, after rotating the file if it is full."""
        text = to_json_line(line)
        try:
            if self.path.exists() and self.path.stat().st_size > HISTORY_BYTES_MAX:
                self.path.replace(_rotated_path(self.path))
            with self.path.open("a+b") as file:
                # A power failure or a full disk may have left an incomplete line.
                is_torn = (size := file.tell()) > 0 and os.pread(file.fileno(), 1, size - 1) != b"\n"
                file.write((f"\n{text}" if is_torn else text).encode())
        except OSError as exc:
            log.error("cannot write %s: %s", self.path, exc)

    def sync(self) -> bool:
        """Make the appended lines durable, and return whether that succeeded. Blocks. A failure is logged."""
        try:
            for path in (_rotated_path(self.path), self.path):
                with suppress(FileNotFoundError), path.open("rb") as file:
                    os.fdatasync(file.fileno())
            sync_directory(self.path.parent)
        except OSError as exc:
            log.error("cannot fsync %s: %s", self.path, exc)
            return False
        return True


def read_history(path: Path, *, bytes_max: int = HISTORY_BYTES_MAX) -> list[FailoverRecord]:
    """Read all valid records, oldest first. A line that was truncated by a crash is skipped.

    Args:
        path: The history file. Rotated and legacy files in the same directory are read too.
        bytes_max: The maximum number of bytes to read from the end of each file.
    """
    return parse_failover_records(
        line for file in _history_files(path) for line in read_last_lines(file, bytes_max)
    )


def read_recent_history_lines(path: Path, bytes_max: int) -> list[str]:
    """Return the last lines of a history file and its predecessors, up to `bytes_max` in total."""
    lines: list[str] = []
    for file in reversed(_history_files(path)):
        lines[:0] = read_last_lines(file, bytes_max)
        with suppress(FileNotFoundError):
            bytes_max -= file.stat().st_size
        if bytes_max <= 0:
            break
    return lines


def _history_files(path: Path) -> list[Path]:
    """Return a history file and its rotated and legacy predecessors, oldest first."""
    names = (LEGACY_HISTORY_FILE_NAME, path.name) if path.name == HISTORY_FILE_NAME else (path.name,)
    return [file for each in map(path.with_name, names) for file in (_rotated_path(each), each)]


def _rotated_path(path: Path) -> Path:
    """Return the path to which a full file is rotated."""
    return path.with_name(f"{path.name}.1")


def parse_failover_records(lines: Iterable[str]) -> list[FailoverRecord]:
    """Parse history lines into records, oldest first."""
    known = {field.name for field in attrs.fields(FailoverRecord)}
    records: list[FailoverRecord] = []
    for line in lines:
        try:
            # Ignore fields that a later release has added.
            fields = {name: value for name, value in json.loads(line).items() if name in known}
            records.append(FailoverRecord(**fields))
        except (ValueError, TypeError, AttributeError):
            log.warning("skipped a corrupt line in the failover history: %.80s", line)
    # Lines may be out of order, because a record is written only after waiting for the first write.
    return sorted(records, key=lambda each: each.unix_ms)


def to_json_line(record: attrs.AttrsInstance) -> str:
    """Serialize a record as one line, including the line break."""
    return json.dumps(attrs.asdict(record, filter=_should_serialize), ensure_ascii=False) + "\n"


def _should_serialize(field: "attrs.Attribute[Any]", value: object) -> bool:
    """Whether to serialize a field. The optional fields are omitted at their defaults."""
    return LATER not in field.metadata or value != field.default


def read_last_lines(path: Path, bytes_max: int) -> list[str]:
    """Return the complete lines within the last `bytes_max` bytes of a file; empty if the file does not
    exist.
    """
    try:
        file = path.open("rb")
    except FileNotFoundError:
        return []
    with file:
        begin = max(file.seek(0, os.SEEK_END) - bytes_max, 0)
        file.seek(begin)
        lines = split_lines(file.read().decode("utf-8", "replace"))
    return lines[1:] if begin else lines

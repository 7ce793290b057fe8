"""Decodes the `pgoutput` stream, protocol version 2, into the tags that each commit invalidates. Does no I/O.

Whenever a message does not identify the old and new values of all followed columns, the whole table is
invalidated. Decoding therefore stays correct while the catalog differs from the follower's last reading.

Source: PostgreSQL documentation, "Logical Replication Message Formats" and "Streaming Replication Protocol".
"""

import struct
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

import attrs

from pycluster.cdc.commit_queue import Batch
from pycluster.cdc.errors import FollowerError
from pycluster.client.patterns.freshness.column_values import NULL, from_postgres
from pycluster.client.patterns.freshness.subscription import FollowedTable

HEARTBEAT_PREFIX: Final = "pycluster"
ROWS_MAX: Final = 10_000
"""A transaction that changes more rows of one table or partition invalidates the whole table."""

_BODY: Final = 26
"""The offset of a message's fields, after the XLogData header and the message type."""
_KEEPALIVE, _INSERT, _UPDATE, _DELETE, _BEGIN, _COMMIT = b"kIUDBC"
_RELATION, _TRUNCATE, _MESSAGE, _ORIGIN, _TYPE = b"RTMOY"
_STREAM_START, _STREAM_STOP, _STREAM_COMMIT, _STREAM_ABORT = b"SEcA"
_NEW_ROW, _TEXT, _NULL = b"Ntn"
_HEARTBEAT_START: Final = HEARTBEAT_PREFIX.encode() + b"\0"

_read_u16: Final = struct.Struct("!H").unpack_from
_read_u32: Final = struct.Struct("!I").unpack_from
_read_u64: Final = struct.Struct("!Q").unpack_from

type _Tagger = tuple[bytes, Callable[[bytes], bytes] | None]
"""The prefix of a column's row tags, and the function that makes its text canonical."""


@attrs.define(eq=False)
class _Layout:
    """The columns of a published table or partition, as its last Relation message listed them.

    Attributes:
        columns: The taggers of each column. Most columns have none.
        leading_columns: The same, up to the last followed column.
        has_old_values: Whether the replica identity includes all followed columns.
        is_complete: Whether all followed columns are published.
    """

    columns: list[list[_Tagger]]
    leading_columns: list[list[_Tagger]]
    has_old_values: bool
    is_complete: bool


@attrs.define(eq=False)
class _Transaction:
    """The changes of a transaction that has not committed yet.

    Attributes:
        xid: The ID of the top-level transaction.
        tags: The row tags.
        row_counts: The number of changed rows by relation.
        unidentified: The relations in which any row may have changed.
        heartbeat: The content of its last heartbeat message, which any role may have sent.
    """

    xid: int
    tags: set[bytes] = attrs.Factory(set)
    row_counts: dict[int, int] = attrs.Factory(dict)
    unidentified: set[int] = attrs.Factory(set)
    heartbeat: bytes | None = None


class ChangeDecoder:
    """Turns the messages of one stream into batches of commits.

    Args:
        sources: The followed tables that contain the rows of each relation, by its OID.

    Attributes:
        received_lsn: The WAL position up to which all commits have been decoded.
        changed_rows: The number of committed row changes in followed tables.
    """

    def __init__(self, sources: Mapping[int, Sequence[FollowedTable]]) -> None:
        self.received_lsn = self.changed_rows = 0
        self._sources = sources
        self._layouts: dict[int, _Layout] = {}
        self._transaction = _Transaction(0)
        self._streamed: dict[int, _Transaction] = {}
        self._start = _BODY  # inside a streamed block, the fields start with a subtransaction ID

    def decode(self, messages: Iterable[bytes]) -> Batch:
        """Process CopyData payloads, and return the commits that they complete. Raises FollowerError."""
        batch = Batch()
        try:
            for message in messages:
                if message[0] == _KEEPALIVE:
                    self.received_lsn = max(self.received_lsn, _read_u64(message, 1)[0])
                    continue
                kind = message[_BODY - 1]
                if kind in (_UPDATE, _INSERT, _DELETE):
                    self._handle_row(kind, message)
                elif kind == _BEGIN:
                    self._transaction = _Transaction(_read_u32(message, _BODY + 16)[0])
                elif kind == _COMMIT:
                    self._commit(self._transaction, _read_u64(message, _BODY + 9)[0], batch)
                else:
                    self._handle_other(kind, message, batch)
        except (struct.error, LookupError, ValueError) as exc:
            raise FollowerError(f"cannot decode the replication stream: {type(exc).__name__}") from exc
        return batch

    def _handle_row(self, kind: int, message: bytes) -> None:
        start, transaction = self._start, self._transaction
        (oid,) = _read_u32(message, start)
        if oid not in self._sources:
            return
        count = transaction.row_counts[oid] = transaction.row_counts.get(oid, 0) + 1
        if count > ROWS_MAX or oid in transaction.unidentified:
            return
        layout = self._layouts[oid]
        is_usable = layout.is_complete and (layout.has_old_values or kind == _INSERT)
        if not (is_usable and _add_row_tags(kind, message, start + 4, layout, transaction.tags)):
            transaction.unidentified.add(oid)

    def _commit(self, transaction: _Transaction, end_lsn: int, batch: Batch) -> None:
        self.received_lsn = max(self.received_lsn, end_lsn)
        if transaction.heartbeat is not None:
            batch.heartbeats.append(transaction.heartbeat)
        elif not transaction.row_counts:
            return
        batch.xids.append(transaction.xid)
        batch.lsn = end_lsn
        batch.tags |= transaction.tags
        for oid, count in transaction.row_counts.items():
            self.changed_rows += count
            for table in self._sources[oid]:
                batch.changed_tables.add(table.name)
                if count > ROWS_MAX or oid in transaction.unidentified:
                    batch.invalid_tables.add(table.name)

    def _handle_other(self, kind: int, message: bytes, batch: Batch) -> None:
        start = self._start
        if kind == _MESSAGE:
            if message[start] & 1 and message.startswith(_HEARTBEAT_START, start + 9):
                content = start + 9 + len(_HEARTBEAT_START) + 4
                self._transaction.heartbeat = message[content : content + 64]
        elif kind == _RELATION:
            (oid,) = _read_u32(message, start)
            if oid in self._sources:
                self._layouts[oid] = _parse_relation(message, start + 4, self._sources[oid])
        elif kind == _TRUNCATE:
            oids = struct.unpack_from(f"!{_read_u32(message, start)[0]}I", message, start + 5)
            for oid in self._sources.keys() & oids:
                self._transaction.row_counts.setdefault(oid, 0)
                self._transaction.unidentified.add(oid)
        elif kind == _STREAM_START:
            (xid,) = _read_u32(message, _BODY)
            self._transaction, self._start = self._streamed.setdefault(xid, _Transaction(xid)), _BODY + 4
        elif kind == _STREAM_STOP:
            self._start = _BODY
        elif kind == _STREAM_COMMIT:
            transaction = self._streamed.pop(_read_u32(message, _BODY)[0])
            self._commit(transaction, _read_u64(message, _BODY + 13)[0], batch)
        elif kind == _STREAM_ABORT:
            # The tags of an aborted subtransaction are kept, which only invalidates more than necessary.
            xid, aborted_xid = struct.unpack_from("!II", message, _BODY)
            if xid == aborted_xid:
                self._streamed.pop(xid, None)
        elif kind not in (_ORIGIN, _TYPE):
            raise FollowerError(f"the replication stream has a message of the unknown type {chr(kind)!r}")


def _parse_relation(message: bytes, offset: int, tables: Sequence[FollowedTable]) -> _Layout:
    for _name in ("schema", "table"):
        offset = message.index(0, offset) + 1
    (count,) = _read_u16(message, offset + 1)
    offset += 3
    columns: list[list[_Tagger]] = []
    has_old_values, followed_count = True, 0
    for index in range(count):
        end = message.index(0, offset + 1)
        is_identity, name = message[offset] & 1, message[offset + 1 : end].decode()
        offset = end + 9
        followed = [table for table in tables if name in table.columns]
        columns.append([(one.row_tag_prefix(name), from_postgres(one.columns[name])) for one in followed])
        if followed:
            has_old_values, followed_count = has_old_values and bool(is_identity), index + 1
    is_complete = sum(map(len, columns)) == sum(len(table.columns) for table in tables)
    return _Layout(columns, columns[:followed_count], has_old_values, is_complete)


def _add_row_tags(kind: int, message: bytes, offset: int, layout: _Layout, tags: set[bytes]) -> bool:
    """Add the tags of a change's old and new row. Return False if a value is unknown."""
    if not layout.leading_columns:
        return True
    if _read_u16(message, offset + 1)[0] != len(layout.columns):
        return False
    # An update has no old row if the replica identity is unchanged.
    if kind != _UPDATE or message[offset] == _NEW_ROW:
        return _add_tags(message, offset + 3, layout.leading_columns, tags, has_old_row=False) > 0
    offset = _add_tags(message, offset + 3, layout.columns, tags, has_old_row=False)
    return offset > 0 and _add_tags(message, offset + 3, layout.leading_columns, tags, has_old_row=True) > 0


def _add_tags(
    message: bytes, offset: int, columns: list[list[_Tagger]], tags: set[bytes], *, has_old_row: bool
) -> int:
    """Add the tags of one row. Return the offset after `columns`, or 0 if a value is unknown."""
    for taggers in columns:
        form = message[offset]
        if form == _TEXT:
            start = offset + 5
            offset = start + _read_u32(message, offset + 1)[0]
            if taggers:
                text = message[start:offset]
                for prefix, convert in taggers:
                    try:
                        tags.add(prefix + (text if convert is None else convert(text)))
                    except ValueError, ArithmeticError:  # the column's type has just changed
                        return 0
        else:
            offset += 1
            if form == _NULL:
                for prefix, _convert in taggers:
                    tags.add(prefix + NULL)
            elif taggers and not has_old_row:  # an unchanged TOAST value, which only the old row contains
                return 0
    return offset

"""The replication connection, with a temporary slot that disappears when the connection does."""

import struct
import time
from collections.abc import Callable
from typing import Final

import attrs
import psycopg

from pycluster.cdc.catalog import PUBLICATION
from pycluster.cdc.connection import TIMEOUT_S, Connection
from pycluster.cdc.dsn import Dsn
from pycluster.cdc.errors import FollowerError, QueryError

READ_MESSAGES_MAX: Final = 5_000
READ_BYTES_MAX: Final = 4 << 20

_SETTINGS: Final = {
    # These two timeouts end the session and drop the slot if the follower is suspended or unreachable.
    "wal_sender_timeout": f"{TIMEOUT_S}s",
    "idle_session_timeout": f"{TIMEOUT_S}s",
    # Creating a slot waits for open transactions, and blocks nobody.
    "lock_timeout": "0",
    "statement_timeout": "0",
    # Larger transactions are streamed before their commit, so that they do not delay later commits.
    "logical_decoding_work_mem": "4MB",
}
CONNECTION_CHECK_INTERVAL: Final = "1s"
_INVALID_PARAMETER_VALUE: Final = "22023"
_POSTGRES_EPOCH_US: Final = 946_684_800_000_000
_pack_status_update: Final = struct.Struct("!cQQQq?").pack


@attrs.frozen
class WalHistory:
    """Identifies a sequence of WAL positions: a PostgreSQL installation, and one of its timelines."""

    system: str
    timeline: int


def connect_for_replication(dsn: Dsn) -> Connection:
    """Open a connection that accepts both replication commands and SQL."""
    return Connection(dsn.updated(replication="database"), _SETTINGS)


def identify_system(connection: Connection) -> WalHistory:
    """Return the history that the server of a replication connection writes or replays."""
    system, timeline, *_ = connection.query("IDENTIFY_SYSTEM")[0]
    return WalHistory(system, int(timeline))


def parse_lsn(text: str) -> int:
    """Parse a WAL position such as `16/B374D848`."""
    high, low = text.split("/")
    return int(high, 16) << 32 | int(low, 16)


def describe_blocker(control: Connection, pid: str) -> str:
    """Name a transaction that the server process `pid` waits for, or return an empty string."""
    for (blocker,) in control.query("SELECT unnest(pg_blocking_pids($1))", pid):
        return "a prepared transaction" if blocker == "0" else f"process {blocker}"
    return ""


class ReplicationStream:
    """The changes that are committed after the stream's creation. Its methods raise FollowerError.

    Args:
        connection: A replication connection.
        slot_prefix: The start of the slot's name.
        while_waiting: Called while open transactions delay the slot. It receives the server process's ID.

    Attributes:
        first_lsn: The WAL position from which the slot can deliver commits.
        is_drained: Whether the last read has returned everything that had arrived.
    """

    def __init__(
        self, connection: Connection, slot_prefix: str, while_waiting: Callable[[str], None]
    ) -> None:
        self._connection, self.is_drained = connection, False
        _enable_connection_checks(connection)
        # An SQL statement also starts the timer of `client_connection_check_interval`.
        pid = connection.query("SELECT pg_backend_pid()")[0][0]
        self._slot = f"{slot_prefix}_{pid}"
        create = f"CREATE_REPLICATION_SLOT {self._slot} TEMPORARY LOGICAL pgoutput NOEXPORT_SNAPSHOT"
        self.first_lsn = parse_lsn(connection.query_patiently(create, lambda: while_waiting(pid))[0][1])
        self.socket = connection.pgconn.socket

    def start(self, lsn: int) -> None:
        """Request the commits from `lsn` on, which must not precede `first_lsn`."""
        self._connection.query(
            f"START_REPLICATION SLOT {self._slot} LOGICAL {lsn >> 32:X}/{lsn & 0xFFFF_FFFF:X} "
            f"(proto_version '2', publication_names '{PUBLICATION}', messages 'true', streaming 'true')"
        )

    def close(self) -> None:
        """Close the connection, which drops the slot."""
        self._connection.close()

    def read(self) -> list[bytes]:
        """Return a bounded number of the messages that have arrived. Does not wait."""
        pgconn, messages, total_bytes = self._connection.pgconn, list[bytes](), 0
        get_copy_data, is_buffer_empty, self.is_drained = pgconn.get_copy_data, False, False
        try:
            for _ in range(READ_MESSAGES_MAX):
                size, data = get_copy_data(1)
                if size > 0:
                    messages.append(bytes(data))
                    total_bytes, is_buffer_empty = total_bytes + size, False
                    if total_bytes > READ_BYTES_MAX:
                        break
                elif size < 0:
                    result = None if pgconn.is_busy() else pgconn.get_result()
                    reason = result.error_message.decode(errors="replace") if result else ""
                    raise self._connection.lost(reason or "the server has ended the stream")
                elif is_buffer_empty:
                    self.is_drained = True
                    break
                else:
                    pgconn.consume_input()
                    is_buffer_empty = True
        except psycopg.Error as exc:
            raise self._connection.lost(exc) from None
        return messages

    def confirm(self, lsn: int) -> None:
        """Let the server discard the WAL before `lsn`. This also proves that the follower is alive."""
        pgconn, now_us = self._connection.pgconn, time.time_ns() // 1_000 - _POSTGRES_EPOCH_US
        try:
            if not pgconn.put_copy_data(_pack_status_update(b"r", lsn, lsn, lsn, now_us, False)):
                raise FollowerError("the replication connection accepts no more data")
            pgconn.flush()
        except psycopg.Error as exc:
            raise self._connection.lost(exc) from None
        self.is_drained = False  # libpq may have read input while it was sending


def _enable_connection_checks(connection: Connection) -> None:
    """Make the server abandon the creation of a slot if the follower disappears, unless it runs on Windows.

    A server on Windows rejects this setting, so as a startup option it would prevent the connection.
    """
    try:
        connection.query(f"SET client_connection_check_interval = '{CONNECTION_CHECK_INTERVAL}'")
    except QueryError as exc:
        if exc.sqlstate != _INVALID_PARAMETER_VALUE:
            raise

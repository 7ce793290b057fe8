"""Detects conditions that established connections do not show, by opening a new one periodically."""

import logging
import threading
from typing import Final, Self

from pycluster.cdc.connection import Connection, is_shutting_down
from pycluster.cdc.errors import FollowerError
from pycluster.client.patterns.freshness.subscription import SERVER_IDENTITY_SQL

log = logging.getLogger(__name__)

CHECK_INTERVAL_S: Final = 2

# An open transaction that has written holds the slot back, however promptly the follower confirms.
_RETAINED_WAL_SQL: Final = """
SELECT pg_size_pretty(pg_current_wal_lsn() - restart_lsn) FROM pg_replication_slots
WHERE starts_with(slot_name, $1)
  AND pg_current_wal_lsn() - restart_lsn > 2 * pg_size_bytes(current_setting('max_wal_size'))
"""


class ServerWatch:
    """A thread that runs inside the `with` block, so that a slow connection does not delay heartbeats.

    Args:
        control: The established connection to the primary. Only the constructor uses it.
        slot_prefix: The start of the names of the session's slots.
    """

    def __init__(self, control: Connection, slot_prefix: str) -> None:
        self._dsn, self._pinned_dsn, self._slot_prefix = control.dsn, control.pinned_dsn(), slot_prefix
        self._identity = control.query(SERVER_IDENTITY_SQL)
        self._stopped, self._problem = threading.Event(), ""

    def __enter__(self) -> Self:
        threading.Thread(target=self._run, name="server-watch", daemon=True).start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._stopped.set()

    def check(self) -> None:
        """Raise FollowerError if the follower must disconnect."""
        if self._problem:
            raise FollowerError(self._problem)

    def _run(self) -> None:
        has_failed = False
        while not self._problem and not self._stopped.wait(CHECK_INTERVAL_S):
            try:
                self._problem, has_failed = self._find_problem(), False
            except FollowerError as exc:
                if is_shutting_down(self._pinned_dsn):  # a smart shutdown waits for all sessions to end
                    self._problem = "the primary is shutting down"
                elif not has_failed and not self._stopped.is_set():
                    log.warning("cannot check for a new primary: %s", exc)
                has_failed = True

    def _find_problem(self) -> str:
        with Connection(self._dsn) as connection:
            if connection.query(SERVER_IDENTITY_SQL) != self._identity:
                return "the connection string now leads to another primary"
            for (size,) in connection.query(_RETAINED_WAL_SQL, self._slot_prefix):
                return (
                    f"dropping the replication slot, which retains {size} of WAL, more than twice "
                    "max_wal_size; end long transactions, or raise max_wal_size"
                )
        return ""

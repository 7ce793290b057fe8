"""A PostgreSQL connection on which every wait has a timeout. It uses libpq directly, as replication must."""

import re
import select
import time
from collections.abc import Callable, Mapping
from typing import Final, Self

import psycopg
from psycopg import pq
from psycopg.conninfo import make_conninfo

from pycluster.cdc.dsn import Dsn
from pycluster.cdc.errors import ConfigurationError, FollowerError, NotPrimaryError, QueryError

APPLICATION_NAME: Final = "pycluster-follow"
TIMEOUT_S: Final = 10
"""The time after which either side considers a silent connection lost."""
VERSION_MIN: Final = 14

type Rows = list[list[str]]
"""A result in text format. NULL is an empty string."""

_DEFAULT_PARAMETERS: Final = {
    "connect_timeout": "5",
    "keepalives_idle": "5",
    "keepalives_interval": "2",
    "tcp_user_timeout": str(TIMEOUT_S * 1_000),
}
# Sent at startup and not with SET, which a connection pooler would leak into the application's sessions.
_SETTINGS: Final = {
    "DateStyle": "ISO",
    "standard_conforming_strings": "on",
    "default_transaction_isolation": r"read\ committed",
    "default_transaction_read_only": "off",
    "synchronous_commit": "local",
    "statement_timeout": f"{TIMEOUT_S}s",
    "idle_in_transaction_session_timeout": f"{TIMEOUT_S}s",
    "lock_timeout": "2s",  # autovacuum yields its lock after 1 s
    "jit": "off",
    # The catalogs' statistics are often outdated, and a scan for each of many tables would be quadratic.
    "enable_seqscan": "off",
    "enable_bitmapscan": "off",
    "plan_cache_mode": "force_generic_plan",
}
# libpq reports no SQLSTATE for a failed connection. Unknown and translated messages count as outages.
_CONNECT_FIXES: Final = {
    r"unsupported startup parameter|Feature not supported: RDS Proxy": (
        "connect to PostgreSQL directly, not through a connection pooler"
    ),
    r"password|authentication failed": "check the user and the password",
    r"does not exist|not permitted to log in": "check the user and the database in the connection string",
    r"pg_hba\.conf": "allow this host and user in pg_hba.conf",
    r"permission denied|must be superuser": "the role needs CONNECT on the database, and REPLICATION",
    r"unrecognized configuration parameter": f"PostgreSQL {VERSION_MIN} or later is required",
    r"invalid \S+ value|certificate|not support SSL|service.* not found": "check the connection string",
}
# libpq blames a crash, but a timeout such as `wal_sender_timeout` closes the connection in the same way.
_CLOSED_PATTERN: Final = re.compile(
    r"(consuming input failed: )?server closed the connection unexpectedly( This probably .*? request\.)?"
)
_STANDBY_MESSAGE: Final = "server is in hot standby mode"


class Connection:
    """A connection in autocommit mode. Its methods raise FollowerError.

    Args:
        dsn: The server.
        settings: Additional settings of the session.
    """

    def __init__(self, dsn: Dsn, settings: Mapping[str, str] | None = None) -> None:
        self.dsn = dsn
        options = [f"-c {name}={value}" for name, value in {**_SETTINGS, **(settings or {})}.items()]
        fixed = {
            "options": " ".join([dsn.get("options"), *options]),
            "application_name": APPLICATION_NAME,
            "client_encoding": "UTF8",
        }
        try:
            conninfo = make_conninfo("", **{**_DEFAULT_PARAMETERS, **dsn.parameters, **fixed})
            self._connection = psycopg.connect(conninfo, autocommit=True)
        except (psycopg.Error, UnicodeError) as exc:
            raise _connect_error(dsn, _one_line(str(exc))) from None
        self.pgconn = self._connection.pgconn

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection, unless it is closed already."""
        self._connection.close()

    @property
    def address(self) -> dict[str, str]:
        """The libpq parameters of the address that this connection has reached."""
        info = self._connection.info
        return {"host": info.host, "hostaddr": info.hostaddr, "port": str(info.port)}

    def pinned_dsn(self) -> Dsn:
        """Return a connection string for the address that this connection has reached."""
        return self.dsn.updated(**self.address)

    def query(self, sql: str, *params: str) -> Rows:
        """Run a statement. Without parameters, it may be a replication command or several statements."""
        if params:
            return self._run(self.pgconn.send_query_params, sql.encode(), [one.encode() for one in params])
        return self._run(self.pgconn.send_query, sql.encode())

    def query_patiently(self, sql: str, while_waiting: Callable[[], None]) -> Rows:
        """Run a statement without a timeout. `while_waiting` is called twice a second, and may raise."""
        return self._run(self.pgconn.send_query, sql.encode(), while_waiting=while_waiting)

    def prepare(self, name: str, sql: str) -> None:
        """Create a prepared statement."""
        self._run(self.pgconn.send_prepare, name.encode(), sql.encode())

    def execute(self, name: str, *params: str) -> Rows:
        """Run a prepared statement."""
        return self._run(self.pgconn.send_query_prepared, name.encode(), [one.encode() for one in params])

    def lost(self, reason: object) -> FollowerError:
        """Return the error for the loss of this connection."""
        text = _CLOSED_PATTERN.sub("the server or the network closed it", _one_line(str(reason)))
        return FollowerError(f"lost the connection to {self.dsn.label}: {text}")

    def _run(
        self, send: Callable[..., None], *args: object, while_waiting: Callable[[], None] | None = None
    ) -> Rows:
        pgconn, deadline_s = self.pgconn, time.monotonic() + TIMEOUT_S
        results: list[pq.abc.PGresult] = []
        try:
            send(*args)
            while not results or results[-1].status != pq.ExecStatus.COPY_BOTH:
                while (is_sending := pgconn.flush()) or pgconn.is_busy():
                    poller = select.poll()
                    poller.register(pgconn.socket, select.POLLIN | (select.POLLOUT if is_sending else 0))
                    if poller.poll(500):
                        pgconn.consume_input()
                    elif while_waiting is not None:
                        while_waiting()
                    elif time.monotonic() > deadline_s:
                        raise self.lost(f"no reply within {TIMEOUT_S} s")
                if (result := pgconn.get_result()) is None:
                    break
                results.append(result)
        except psycopg.Error as exc:
            raise self.lost(results[-1].error_message.decode(errors="replace") if results else exc) from None
        for result in results:
            if result.status == pq.ExecStatus.FATAL_ERROR:
                message = _one_line(result.error_message.decode(errors="replace"))
                sqlstate = result.error_field(pq.DiagnosticField.SQLSTATE) or b""
                raise QueryError(f"{self.dsn.label} reports: {message}", sqlstate.decode())
        last = results[-1]
        columns = range(last.nfields)
        return [
            [(last.get_value(row, one) or b"").decode() for one in columns] for row in range(last.ntuples)
        ]


def is_shutting_down(dsn: Dsn) -> bool:
    """Return whether a server that was running now rejects all connections."""
    conninfo = make_conninfo("", **{**_DEFAULT_PARAMETERS, **dsn.parameters})
    return pq.PGconn.ping(conninfo.encode()) == pq.Ping.REJECT


def _connect_error(dsn: Dsn, reason: str) -> FollowerError:
    message = f"cannot connect to {dsn.label}: {reason}"
    if _STANDBY_MESSAGE in reason and not dsn.has_several_hosts:
        return NotPrimaryError(f"{message}; follow the primary, and list standbys with --replica")
    for pattern, fix in _CONNECT_FIXES.items():
        if re.search(pattern, reason):
            return ConfigurationError(f"{message}; {fix}")
    return FollowerError(message)


def _one_line(text: str) -> str:
    return " ".join(text.split())

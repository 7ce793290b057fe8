"""The PostgreSQL server of a deployment, which events can fail over to a standby."""

from contextlib import ExitStack, closing
from importlib.util import find_spec
from typing import Any, Self

lazy import psycopg

from pycluster.chaos.postgres import START_TIMEOUT_S, PostgresError, PostgresServer, find_programs
from pycluster.runtime.install_hint import PSYCOPG_REQUIREMENT, install_command
from pycluster.runtime.polling import poll
from pycluster.supervisor.changes.checks.ports import find_free_port_range

_STANDBY_NAME = "successor"


def postgres_problem() -> str:
    """Return why this machine cannot run a follower and its database, or an empty string."""
    if find_spec("psycopg") is None:
        return f"needs psycopg: run `{install_command(PSYCOPG_REQUIREMENT)}`"
    try:
        find_programs()
    except PostgresError as exc:
        return str(exc)
    return ""


class SourceDatabase:
    """A primary that alternates between two ports. Clients find it at either, as with a real failover."""

    def __enter__(self) -> Self:
        self._running = ExitStack()
        self.primary = self._running.enter_context(PostgresServer())
        self._spare_port = find_free_port_range(1)
        hosts = f"127.0.0.1:{self.primary.port},127.0.0.1:{self._spare_port}"
        self.dsn = f"postgresql://postgres@{hosts}/postgres?target_session_attrs=read-write"
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._running.close()

    def connect(self) -> psycopg.Connection[Any]:
        """Connect to the primary in autocommit mode. Raises `psycopg.OperationalError`."""
        return psycopg.connect(self.dsn, autocommit=True)

    def fail_over(self) -> None:
        """Start a synchronous standby, kill the primary, and promote the standby. Raises `PostgresError`."""
        standby = PostgresServer({"cluster_name": _STANDBY_NAME}, primary=self.primary)
        standby.port = self._spare_port
        with ExitStack() as stack:
            stack.enter_context(standby)
            self._make_synchronous()
            self._running.close()
            self._running, self._spare_port, self.primary = stack.pop_all(), self.primary.port, standby
        standby.run("pg_ctl", "promote", "-D", str(standby.data))

    def _make_synchronous(self) -> None:
        """Wait until the standby has every acknowledged commit, so that the failover loses none."""
        with closing(self.connect()) as connection:
            connection.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{_STANDBY_NAME}'")
            connection.execute("SELECT pg_reload_conf()")
            for _ in poll(START_TIMEOUT_S):
                if connection.execute("SELECT FROM pg_stat_replication WHERE sync_state = 'sync'").rowcount:
                    connection.execute("COMMENT ON SCHEMA public IS 'a commit that waits for the standby'")
                    return
        raise PostgresError(f"the standby was not synchronous after {START_TIMEOUT_S} s")

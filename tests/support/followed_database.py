"""A PostgreSQL database for one test, and `pycluster follow` processes for it."""

import json
import os
import subprocess
import uuid
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import psycopg
from support.forked_commands import ForkedCommand, run_command
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos.postgres import PostgresServer
from pycluster.client import Cluster
from pycluster.client.patterns.freshness.subscription import DatabaseKeys, Subscription


class RunningFollower:
    """A `pycluster follow` process."""

    def __init__(self, process: ForkedCommand, log_path: Path, client: Cluster[bytes]) -> None:
        self.process, self._log_path, self._client = process, log_path, client

    @property
    def log(self) -> str:
        """Everything that the process has printed."""
        return self._log_path.read_text()

    def status(self) -> dict[str, Any]:
        """Return the follower's last report, or an empty dict."""
        reports = map(json.loads, self._client.hvals("cdc:followers"))
        return next((one for one in reports if one["pid"] == self.process.pid), {})

    def wait_for(self, state: str = "following", detail: str = "") -> None:
        """Wait for a report of this state whose detail contains `detail`."""

        def has_reported() -> bool:
            assert self.process.poll() is None, self.log
            report = self.status()
            return report.get("state") == state and detail in report["detail"]

        try:
            wait_until(has_reported, f"a follower in the state {state} {detail}")
        except AssertionError as exc:
            exc.add_note(self.log)
            raise

    def stop(self) -> None:
        """Send SIGTERM, and check that the process exits cleanly."""
        self.process.terminate()
        assert self.process.wait(WAIT_TIMEOUT_S) == 0, self.log


class FollowedDatabase:
    """A new, empty database. Its `name` is unique, and is also the name that its followers publish.

    Attributes:
        dsn: The superuser's connection URL.
        connection: A connection in autocommit mode.
    """

    def __init__(self, server: PostgresServer, cache_url: str, directory: Path) -> None:
        self.server, self.name = server, f"db_{uuid.uuid4().hex[:12]}"
        self.dsn, self.client = server.dsn(self.name), Cluster.from_url(cache_url)
        self.cache_url, self._directory, self._followers = cache_url, directory, list[RunningFollower]()
        with psycopg.connect(server.dsn(), autocommit=True) as admin:
            admin.execute(f"CREATE DATABASE {self.name}".encode())
        self.connection = psycopg.connect(self.dsn, autocommit=True)

    def execute(self, sql: str, *params: Any) -> list[tuple[Any, ...]]:
        """Run and commit SQL, and return its rows, if any."""
        cursor = self.connection.execute(sql.encode(), params or None)
        return cursor.fetchall() if cursor.description else []

    def followed(self) -> dict[str, list[str]]:
        """Return the columns of each table in the subscription, as clients read it."""
        keys = DatabaseKeys(self.name)
        raw = self.client.get(keys.subscription)
        tables = Subscription.decode(keys, raw).tables if raw else ()
        return {one.name: sorted(one.columns) for one in tables if not one.name.startswith("pg_catalog.")}

    def follow(self, *tables: str, **options: Any) -> RunningFollower:
        """Like `start_follower`, and wait until the follower renews the leases."""
        follower = self.start_follower(*tables, **options)
        follower.wait_for("following")
        return follower

    def start_follower(
        self,
        *tables: str,
        args: tuple[str, ...] = (),
        dsn: str | None = None,
        environment: Mapping[str, str] = os.environ,
    ) -> RunningFollower:
        """Start a follower with a `--table` option for each of `tables`. An empty `dsn` is omitted."""
        log_path = self._directory / f"follower-{self.name}-{len(self._followers)}.log"
        command = self._command(tables, args, dsn)
        process = ForkedCommand(command, (log_path, log_path), cwd=self._directory, environment=environment)
        self._followers.append(RunningFollower(process, log_path, self.client))
        return self._followers[-1]

    def run_follower(
        self, *tables: str, args: tuple[str, ...] = (), dsn: str | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a follower that is expected to exit by itself."""
        return run_command(self._command(tables, args, dsn), timeout_s=WAIT_TIMEOUT_S)

    def close(self) -> None:
        """Kill the followers, and close the connections."""
        for follower in self._followers:
            follower.process.kill()
            follower.process.wait()
        self.connection.close()
        self.client.close()

    def _command(self, tables: tuple[str, ...], args: tuple[str, ...], dsn: str | None) -> list[str]:
        dsns = [self.dsn] if dsn is None else [dsn] if dsn else []
        return ["follow", *dsns, "--url", self.cache_url, *(f"--table={one}" for one in tables), *args]

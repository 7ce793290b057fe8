"""Cached rows and tables of PostgreSQL, which only `pycluster follow` invalidates."""

import itertools
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, ClassVar

import attrs
lazy import psycopg

from pycluster.chaos.matrix.deployments import LOSSY
from pycluster.chaos.matrix.invariants import BoundedStaleness, ViolationError
from pycluster.chaos.matrix.ports import Port, keyspace_of
from pycluster.chaos.matrix.workloads.base import Circumstances, NoProgressError, Workload
from pycluster.client.patterns import Cache
from pycluster.client.patterns.database.database import Database
from pycluster.runtime.polling import retry_on
from pycluster.supervisor.processes.log_tail import last_log_message

MAX_LAG_S = 1.0
PROGRESS_MAX_LAG_S = 10.0
"""For the check that the cache is in use, because a busy machine can keep leases older than `MAX_LAG_S`."""
START_TIMEOUT_S = 120.0
TTL_S = 3_600
ROWS = 24
"""Rows are updated in turn. Each then rests for longer than `MAX_LAG_S`, because its next update would repair
a missed invalidation.
"""
READS_PER_STEP = 6
_COLUMNS = "(id int PRIMARY KEY, value bigint NOT NULL DEFAULT 0)"


@attrs.frozen(eq=False)
class _Value:
    """One row's value. Its cached copy depends on that row, or on its whole table."""

    table: str
    row: int
    is_whole_table: bool = False
    history: BoundedStaleness = attrs.field(factory=partial(BoundedStaleness, MAX_LAG_S))


class FollowedRows(Workload):
    """Writers commit increasing values with plain SQL, and readers cache them with `depends`."""

    ports = frozenset({Port.NODE, Port.CACHE, Port.REDIS})
    needs_postgres = True
    pause_s = 0.1
    client_max_lag_s: ClassVar[float] = MAX_LAG_S

    def prepare(self) -> None:
        self._connections = threading.local()
        self._schema, self._partition_count = self.name.replace("-", "_"), 0
        # The follower has to find the tables of the schema, but is given the name of the third table.
        rows, whole, synced = f"{self._schema}.rows", f"{self._schema}.whole", f"{self._schema}_synced"
        self._rows = [_Value(rows, number) for number in range(ROWS)]
        self._table = _Value(whole, 0, is_whole_table=True)
        self._synced = [_Value(rows, ROWS), _Value(synced, 0, is_whole_table=True)]
        self._values = [*self._rows, self._table, *self._synced]
        self._execute(f"CREATE SCHEMA {self._schema}")
        self._execute(f"CREATE TABLE {rows} {_COLUMNS} PARTITION BY RANGE (id)")
        self._execute(f"CREATE TABLE {rows}_0 PARTITION OF {rows} DEFAULT")
        for table in (whole, synced):
            self._execute(f"CREATE TABLE {table} {_COLUMNS}")
        for table in (rows, whole, synced):
            self._execute(f"INSERT INTO {table} SELECT generate_series(0, {ROWS})")
        self._tables = [f"--schema={self._schema}", f"--table={synced}"]
        self._cache = Cache(self.connect(), prefix=f"{self.name}:")
        self._database = Database(self._cache, self.name, max_lag=self.client_max_lag_s)
        # Like another process, this instance shares no barriers with the readers.
        self._syncer = Database(Cache(self.connect()), self.name, max_lag=self.client_max_lag_s)
        self._prober = Database(self._cache, self.name, max_lag=PROGRESS_MAX_LAG_S)
        self._log = Path(self.resources.enter_context(tempfile.TemporaryDirectory())) / "follower.log"
        self.start_follower()
        self.resources.callback(self.kill_follower)
        retry_on((NoProgressError,), self._require_hit, START_TIMEOUT_S, 0.2)

    def loops(self) -> Sequence[Callable[[], None]]:
        return [
            partial(self._write_next, itertools.cycle([*self._rows, self._table])),
            self._write_and_sync,
            self.step,
            self._read_table,
            self._require_hit,
        ]

    def step(self) -> None:
        if (status := self.follower.poll()) is not None and self._should_follow:
            raise ViolationError(f"the follower exited with status {status}: {last_log_message(self._log)}")
        for value in self.rng.sample(self._rows, READS_PER_STEP):
            self._read(value)

    def _read_table(self) -> None:
        self._read(self._table)

    def verify(self, circumstances: Circumstances) -> None:
        time.sleep(MAX_LAG_S)
        for value in self._values:
            self._read(value)
        self._require_hit()

    def start_follower(self) -> None:
        """Run a follower for this workload's tables."""
        url = self.deployment.url(self.deployment.address(keyspace_of(self.port)), as_admin=True)
        args = ["follow", self.deployment.database.dsn, f"--url={url}", f"--name={self.name}", *self._tables]
        with self._log.open("ab") as log:
            self.follower = subprocess.Popen(
                [sys.executable, "-m", "pycluster.supervisor", *args],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._should_follow = True

    def kill_follower(self) -> None:
        """Kill the follower, and wait until it has exited."""
        self._should_follow = False
        self.follower.kill()
        self.follower.wait()

    def replace_partition(self) -> None:
        """Move all rows into a new partition, which the follower's current stream does not deliver."""
        table, number = self._rows[0].table, self._partition_count
        self._execute(
            f"ALTER TABLE {table} DETACH PARTITION {table}_{number}; "
            f"CREATE TABLE {table}_{number + 1} PARTITION OF {table} DEFAULT; "
            f"INSERT INTO {table} TABLE {table}_{number}; DROP TABLE {table}_{number}"
        )
        self._partition_count += 1

    def recreate_table(self) -> None:
        """Replace a table by a copy, and rename the original, which changes the subscription."""
        table, original = self._table.table, f"replaced_{self._partition_count}"
        self._execute(
            f"ALTER TABLE {table} RENAME TO {original}; CREATE TABLE {table} {_COLUMNS}; "
            f"INSERT INTO {table} TABLE {self._schema}.{original}"
        )

    def read_all(self) -> None:
        """Cache every value. No step may be running."""
        for value in self._values:
            self._read(value)

    def update_all(self) -> None:
        """Update every value without reading it, which leaves outdated copies. No step may be running."""
        numbers = [self._write(value) for value in self._values]
        self._syncer.sync()
        for value, number in zip(self._values, numbers, strict=True):
            value.history.synced(number, time.monotonic())

    def _write_next(self, values: Iterator[_Value]) -> None:
        self._write(next(values))

    def _write_and_sync(self) -> None:
        value = self.rng.choice(self._synced)
        number = self._write(value)
        self._syncer.sync()
        value.history.synced(number, time.monotonic())
        # A failover that loses writes can undo a sync for other processes.
        self._read(value, self._syncer if self.deployment.profile is LOSSY else None)

    def _write(self, value: _Value) -> int:
        number = self._execute(
            f"UPDATE {value.table} SET value = value + 1 WHERE id = {value.row} RETURNING value"
        )
        value.history.committed(number, time.monotonic())
        return number

    def _require_hit(self) -> None:
        """Fail the step unless the follower advances the leases. A cache that is bypassed is never stale."""
        self._prober.sync()
        depends, loads = [self._prober.rows(self._rows[0].table, id=-1)], list[None]()
        for _ in range(2):
            self._cache.get_or_load("probe", lambda: loads.append(None), TTL_S, depends=depends)
        if len(loads) == 2:
            raise NoProgressError(
                f"no cache hit; the follower's log ends with: {last_log_message(self._log)}"
            )

    def _read(self, value: _Value, database: Database[None] | None = None) -> None:
        """Read a value through the cache and check it."""
        load = partial(self._execute, f"SELECT value FROM {value.table} WHERE id = {value.row}")
        key, equal = f"{value.table}:{value.row}", {} if value.is_whole_table else {"id": value.row}
        depends = [(database or self._database).rows(value.table, **equal)]
        start_s = time.monotonic()
        value.history.check(key, self._cache.get_or_load(key, load, TTL_S, depends=depends), start_s)

    def _execute(self, statement: str) -> int:
        """Run a statement on this thread's connection. Return its value, or 0 if it has none."""
        try:
            connection: Any = getattr(self._connections, "current", None)
            if connection is None or connection.closed:
                connection = self.resources.enter_context(closing(self.deployment.database.connect()))
                self._connections.current = connection
            cursor = connection.execute(statement)
            return int(cursor.fetchone()[0]) if cursor.description else 0
        except psycopg.OperationalError as exc:
            raise NoProgressError(f"PostgreSQL: {exc}") from exc

"""Tracks the transaction state of one database connection, from the statements that the hooks report."""

import abc
import contextlib
import functools
import json
import time
from collections.abc import Callable, Hashable, Iterator
from typing import Any, Final

from pycluster.client.patterns.database import written_tables
from pycluster.client.patterns.database.statements import MEMOIZED_LENGTH_MAX, Effects, classify, is_query
from pycluster.client.patterns.database.transactions import (
    CURRENT,
    SNAPSHOT,
    WRITING,
    adopt,
    contained,
    hook_failed,
    is_followed,
    is_snapshot_level,
    join,
    joined_transactions,
    record_commit,
    trackers_of,
)
from pycluster.client.patterns.freshness import commits
from pycluster.client.patterns.freshness.loads import Load, enclosing_loads, process_loads, running_loads
from pycluster.client.patterns.freshness.subscription import SERVER_IDENTITY_SQL
from pycluster.client.patterns.freshness.tracker import (
    TransactionState,
    known_databases,
    known_servers,
)

READ: Final = Effects(reads=True)
_NOTHING: Final = int  # the cheapest call without an effect
PLAIN_STATEMENTS_MAX: Final = 1_024
TABLE_COMMITS_MAX: Final = 10_000
HAS_WRITTEN_SQL: Final = "SELECT txid_current_if_assigned() IS NOT NULL"
_SHOW_DEFAULT: Final = "SHOW default_transaction_isolation"
_SHOW_CURRENT: Final = "SHOW transaction_isolation"
_NAME_SQL: Final = "SELECT pg_catalog.current_database()"
_MAY_IDENTIFY_SQL: Final = "SELECT has_function_privilege('pg_catalog.pg_postmaster_start_time()', 'EXECUTE')"
_RESOLVE_SQL: Final = """
SELECT json_object_agg(relname, nspname)::text
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
WHERE c.oid IN ({oids})
"""

plain_statements: Final[dict[str, str]] = {}
"""Recent statements that only read or write rows, each with its ``Effects.table``, or "" for a read.

If no load is running and ``known_servers`` has the database, a driver's hook can send one at once and check
the transaction's status afterwards. Hooks do that inline, because each call adds about 3 % to a raw query.
"""
_may_identify: dict[str | None, bool] = {}
"""For each database, whether the application's role may run ``SERVER_IDENTITY_SQL``."""


class WatchedConnection(abc.ABC):
    """The transaction state of one connection.

    For each statement, a hook tries :meth:`start_untracked`, or else performs ``statement_hooks.around``.
    After anything else that can begin or end a transaction, it calls :meth:`observe`. Threads can share a
    connection, so its writes are recorded and reset under ``commits.lock``.

    Attributes:
        has_driver_hooks: Whether the driver's hooks record all statements and commits, not the ORM's.
    """

    has_driver_hooks = True

    def __init__(self) -> None:
        self._number = self._running = self._path_version = 0
        self._default_is_snapshot: bool | None = None
        self._identity = ""
        self._search_path: tuple[int, tuple[str, ...] | None] = 0, None
        self._written: frozenset[str] | None  # the transaction's tables; None stands for any table
        self._reset()
        # The earlier statements of an open transaction are unknown.
        self._is_open = self._wrote = self.in_transaction()
        if self._wrote:
            self._written = None
        self._name: str | None = None
        self._name = self.database_name()
        if self._name:
            known_databases.add(self._name)

    @abc.abstractmethod
    def is_closed(self) -> bool:
        """Return whether the connection is closed."""

    @abc.abstractmethod
    def in_transaction(self) -> bool:
        """Return whether a transaction or a statement is in progress, without I/O."""

    @abc.abstractmethod
    def is_autocommit(self) -> bool:
        """Return whether the driver sends statements without starting a transaction."""

    @abc.abstractmethod
    def driver_uses_snapshot(self) -> bool | None:
        """Return whether the driver's isolation level keeps a snapshot, or None if it sets no level."""

    @abc.abstractmethod
    def is_standby(self) -> bool:
        """Return whether the server has reported that it is a hot standby, without I/O."""

    @abc.abstractmethod
    def database_name(self) -> str | None:
        """Return the name of the connection's database, if the driver reveals it."""

    @abc.abstractmethod
    def can_query(self, effects: Effects | None = None) -> bool:
        """Return whether a hook may send a query now, or before a statement with these effects."""

    @abc.abstractmethod
    def query_value(self, sql: str) -> Any:
        """Return the single value, if any, of a blocking statement that the hooks do not see."""

    def _reset(self) -> None:
        self._is_open = self._wrote = self._began_by_sql = self._set_snapshot = self._set_default = False
        self._has_writing_cursor = self._set_path = self._has_altered = False
        self._written = frozenset()
        self._verified_snapshot: bool | None = None
        self._started_ns = 0

    @contextlib.contextmanager
    def containing(self) -> Iterator[None]:
        """Keep a failure of the block, which may send queries, from reaching the application."""
        try:
            yield
        except Exception as exc:
            # The application must learn that it has lost its connection or its transaction.
            is_from_driver = any(one.__name__ in ("Error", "PostgresError") for one in type(exc).__mro__)
            if is_from_driver and (self.is_closed() or self.in_transaction()):
                raise
            self._fail()

    def _fail(self) -> None:
        self._add_written(None)
        hook_failed()

    def start_untracked(self, sql: object) -> Callable[[], object] | None:
        """Start a statement that needs no further query and belongs to no load, or else return None.

        Call the result after the statement. Every query of the process pays for the calls in here.
        """
        try:
            if type(sql) is not str or (process_loads and enclosing_loads()):
                return None
            if self._name not in known_servers and self._lacks_identity():
                return None
            effects, is_open = classify(sql), self.in_transaction()
            if is_open != self._is_open or (
                is_open and (self, self._number) not in joined_transactions.get()
            ):
                self.observe()
            is_single = not is_open and self.is_autocommit()
            if self._default_is_snapshot is None and not is_single and self._isolation_probe():
                return None
            if (effects == READ or effects.table) and len(sql) <= MEMOIZED_LENGTH_MAX:
                if len(plain_statements) >= PLAIN_STATEMENTS_MAX:
                    plain_statements.clear()
                plain_statements[sql] = effects.table or ""
            if effects == READ:
                return _NOTHING if is_open else self.observe
            if effects.table and (tables := written_tables.reach(self._name or "", effects.table)):
                return functools.partial(self.finish_write, tables)
            if effects.table and self.next_probe(effects):
                return None
            self.start(effects)
            return functools.partial(self.finish, effects)
        except Exception:
            self._fail()
            return None

    def finish_write(self, tables: frozenset[str]) -> None:
        """Record that a statement without :meth:`start` has written to these tables, or has failed to."""
        self._add_written(tables)
        if not self._is_open and self.is_autocommit():  # another caller's statement may be running already
            commits.record_table_commit(tables)
        self.observe()

    def next_probe(self, effects: Effects) -> str | None:
        """Return a query to run before a statement, if any. Pass its result to :meth:`learn`."""
        if (probe := self._isolation_probe()) or not effects.table or self._written is None:
            return probe
        query = written_tables.query(self._name or "", effects.table)
        return query if query and is_followed(self._name or "") else None

    def _isolation_probe(self) -> str | None:
        # SHOW takes no snapshot, so the application can still send SET TRANSACTION.
        if self._wrote or (not self._is_open and self.is_autocommit()):
            return None
        if self._default_is_snapshot is None:
            return _SHOW_DEFAULT
        # A function or a configuration reload can change the level unnoticed, so verify it before storing.
        loads = running_loads.get()
        is_older = self._is_open and loads and self._started_ns < loads[-1].started_ns
        return _SHOW_CURRENT if is_older and self._verified_snapshot is None else None

    def learn(self, probe: str, result: str | None, table: str | None = None) -> None:
        """Record the result of a query from :meth:`next_probe`."""
        if probe == _SHOW_DEFAULT:
            self._default_is_snapshot = is_snapshot_level(result)
        elif probe == _SHOW_CURRENT:
            self._verified_snapshot = is_snapshot_level(result)
        elif probe == _NAME_SQL:
            self._name = result
        elif table:
            written_tables.learn(self._name or "", table, result)
            if len(commits.table_times_ns) >= TABLE_COMMITS_MAX:
                record_commit()

    def name_probe(self, effects: Effects) -> str | None:
        """Return the query for the name of the database, unless that is known."""
        return _NAME_SQL if self._name is None and is_query(effects) and self.can_query() else None

    def default_probe(self) -> str | None:
        """Return the query for the session's default isolation level, unless that is known."""
        return _SHOW_DEFAULT if self._default_is_snapshot is None else None

    def uses_snapshot(self) -> bool:
        """Return whether the open transaction, or else the next one, may keep one snapshot."""
        if self._set_snapshot or self._verified_snapshot is not None:
            return self._set_snapshot or bool(self._verified_snapshot)
        chosen = self.driver_uses_snapshot()
        if chosen is None or self._began_by_sql:
            return bool(chosen) or self._default_is_snapshot is not False
        return chosen

    def may_differ_from_committed_state(self) -> bool:
        """Return whether the next statement may miss an earlier commit, or see uncommitted writes."""
        self.observe()
        return (self._is_open or not self.is_autocommit()) and (self._wrote or self.uses_snapshot())

    @property
    def search_path(self) -> tuple[str, ...] | None:
        """The session's role and setting, then its schemas, or None if a statement may have changed them."""
        version, path = self._search_path
        return path if version == self._path_version else None

    @search_path.setter
    def search_path(self, path: tuple[str, ...]) -> None:
        self._search_path = self._path_version, path

    def _note_settings(self, effects: Effects) -> None:
        """Record the settings that a statement may change."""
        if effects.sets_path:
            self._path_version += 1
            self._set_path = True
        if effects.sets_default:
            self._set_default = True
        if effects.sets_snapshot:
            self._set_snapshot = True

    def start(self, effects: Effects) -> None:
        """Record that a statement is about to be sent."""
        self.observe()
        with commits.lock():
            self._running += 1
        if not self._is_open:
            self._started_ns = time.monotonic_ns()
        self._note_settings(effects)
        for load in running_loads.get():
            if (effects.reads or is_query(effects)) and load.unqualified_names:
                load.search_paths.setdefault((self, self._path_version), False)
            if (effects.reads or effects.writes) and self.is_standby():
                load.standbys.setdefault(self, "")
            if name := self.database_name():
                load.databases.add(name)
            if self._started_ns < load.started_ns and (self._wrote or self.uses_snapshot()):
                load.reject("its loader used an earlier transaction that has a snapshot or may have written")
            if effects.writes and (self._is_open or not self.is_autocommit() or effects.begins):
                load.writing.add((self, self._number))
        if effects.writes:
            self._record_write(effects)
        if effects.begins:
            self._began_by_sql = True

    def _record_write(self, effects: Effects) -> None:
        if effects.alters:
            self._has_altered = True
        if effects.table:
            self._add_written(written_tables.reach(self._name or "", effects.table))
        else:
            self._add_written(None if effects.table is None else frozenset())

    def _add_written(self, tables: frozenset[str] | None) -> None:
        with commits.lock():
            self._wrote = True
            self._written = None if tables is None or self._written is None else self._written | tables

    def checks(self, effects: Effects) -> Iterator[tuple[str, Callable[[Any], None]]]:
        """Yield the queries to run after a statement, each with the recipient of its result."""
        if not (effects.reads or is_query(effects)) or not (self.is_autocommit() or self.in_transaction()):
            return  # a check must neither take a transaction's snapshot nor begin one
        if self.should_verify(effects):
            yield HAS_WRITTEN_SQL, self.learn_written
        path = self, self._path_version
        if loads := [one for one in running_loads.get() if one.search_paths.get(path) is False]:
            names = sorted({name for load in loads for name in load.unqualified_names})
            sql = _RESOLVE_SQL.format(oids=", ".join(map(_oid_expression, names)))
            yield sql, functools.partial(_learn_schemas, loads, path)
        if loads := [one for one in running_loads.get() if one.standbys.get(self) == ""]:
            yield from self._identify(functools.partial(_learn_standby, loads, self))
        elif self._lacks_identity():
            yield from self._identify(self._learn_identity)

    def _identify(self, learn: Callable[[str], None]) -> Iterator[tuple[str, Callable[[Any], None]]]:
        if (name := self.database_name()) not in _may_identify:
            yield _MAY_IDENTIFY_SQL, functools.partial(_may_identify.__setitem__, name)
        if _may_identify[name]:
            yield SERVER_IDENTITY_SQL, learn

    def _lacks_identity(self) -> bool:
        """Return whether to identify a primary. Another server, as for tests, can have the same database."""
        name = self._name
        if (name in known_servers and not running_loads.get()) or _may_identify.get(name) is False:
            return False
        if not (trackers := trackers_of(name)) or self.is_standby():
            return False
        # A connection to a pooler survives a restart of its server, so a mismatch is verified.
        if self._identity and any(one.follows(self._identity) for one in trackers):
            self._learn_identity(self._identity)
            return False
        return True

    def _learn_identity(self, identity: str) -> None:
        self._identity = identity
        known_servers.setdefault(self.database_name() or "", identity)
        for load in running_loads.get():
            load.primaries.add(identity)

    def should_verify(self, effects: Effects) -> bool:
        """Return whether to run ``HAS_WRITTEN_SQL`` after a statement, and call :meth:`learn_written`.

        A statement's text does not show whether its views and functions write, so a loader's are verified.
        """
        return (
            is_query(effects)
            and any(not load.problem for load in running_loads.get())
            and self.in_transaction()
        )

    def learn_written(self, has_written: bool) -> None:
        """Record whether the open transaction has written so far."""
        if has_written and not self._written:
            self._written = None
        self._wrote = has_written or self._has_writing_cursor
        for load in running_loads.get():
            (load.writing.add if self._wrote else load.writing.discard)((self, self._number))

    def open_cursor(self, effects: Effects, key: Hashable | None = None) -> None:
        """Record that the started statement declares a server-side cursor, which runs its query later.

        With ``key``, a load is stored only after :meth:`close_cursor`.
        """
        if effects.writes:
            self._has_writing_cursor = True
        if key is not None and (self._is_open or not self.is_autocommit()):
            for load in running_loads.get():
                load.writing.add((self, self._number, key))

    def close_cursor(self, key: Hashable) -> None:
        """Record that :meth:`learn_written` was called after a cursor's last fetch."""
        for load in running_loads.get():
            load.writing.discard((self, self._number, key))

    def finish(self, effects: Effects) -> None:
        """Record that the statement has succeeded or failed."""
        with commits.lock():
            self._running = max(0, self._running - 1)  # `start` may have failed
        if effects.commits and self._wrote:
            contained(self._record_commit)()
        self.observe()

    def observe(self) -> None:
        """Detect the start or the end of a transaction. A rollback counts as a commit, which is harmless."""
        try:
            with commits.lock():
                if not self.in_transaction():
                    self._end_transaction()
                    return
                if not self._is_open:
                    # Outside a load, the statement may have begun before any load of another thread.
                    self._started_ns = self._started_ns or (time.monotonic_ns() if running_loads.get() else 1)
                    self._is_open = True
            if (self, self._number) not in joined_transactions.get():
                self.join()
        except Exception:
            self._fail()

    def _end_transaction(self) -> None:
        if self._wrote:
            self._record_commit()
        if not self._running and (self._is_open or self._started_ns or self._wrote):
            if self._set_default:
                self._default_is_snapshot = None
            self._number += 1
            self._path_version += self._set_path  # SET LOCAL has ended
            self._reset()

    def _record_commit(self) -> None:
        if self._has_altered:
            written_tables.forget()
        if (tables := self._written) is None:
            record_commit()
        else:
            commits.record_table_commit(tables)

    def join(self) -> None:
        """Make the caller take part in the open transaction, or else in the next one."""
        join((self, self._number), functools.partial(self.report, self._number))

    def adopt(self) -> None:
        """Make all callers take part in a transaction that was open before the hooks were installed."""
        if self._is_open:
            adopt(self, functools.partial(self.report, self._number))

    def report(self, number: int | None = None) -> TransactionState | None:
        """Return the state of the transaction with this number, or of the current one. See ``Report``."""
        if self._is_open and not self.in_transaction():  # closed, or committed without a hook
            self.observe()
        if number not in (None, self._number) or self.is_closed():
            return None
        if not self._is_open:
            return CURRENT
        return WRITING if self._wrote else SNAPSHOT if self.uses_snapshot() else CURRENT


def _oid_expression(name: str) -> str:
    # Hexadecimal digits are safe with every driver's placeholders and every setting for string literals.
    return f"to_regclass(quote_ident(convert_from(decode('{name.encode().hex()}', 'hex'), 'UTF8')))"


def _learn_standby(loads: list[Load], connection: Hashable, identity: str) -> None:
    for load in loads:
        load.standbys[connection] = identity


def _learn_schemas(loads: list[Load], path: Hashable, result: str | None) -> None:
    for load in loads:
        load.search_paths[path] = True
        for name, schema in json.loads(result or "{}").items():
            load.add_table(name, f"{schema}.{name}")

"""Watches SQLAlchemy's PostgreSQL connections and all sessions. Importing this module installs the hooks."""

from __future__ import annotations

import functools
import weakref
from typing import Any, Final

from sqlalchemy import Connection, Engine, Pool, RootTransaction, event
from sqlalchemy.orm import Session, scoped_session
from sqlalchemy.orm.attributes import instance_state

from pycluster.client.patterns.cache.passed_connections import database_names
from pycluster.client.patterns.database import (
    drivers,
    equalities,
    sqlalchemy_queries,
    statement_hooks,
    transactions,
)
from pycluster.client.patterns.database.dbapi_hooks import DbapiConnection, is_psycopg
from pycluster.client.patterns.database.statements import classify
from pycluster.client.patterns.database.transactions import CURRENT, SNAPSHOT, WRITING, WatchedConnection
from pycluster.client.patterns.freshness.loads import running_loads
from pycluster.client.patterns.freshness.recording import recordings
from pycluster.client.patterns.freshness.tracker import TransactionState, known_databases

_KEY: Final = "_pycluster_watched"
_STALE_OBJECT: Final = (
    "its loader got a {} from the identity map of a Session that had loaded it earlier; open a new Session "
    "in the loader, or select columns"
)


def is_connection(candidate: object) -> bool:
    """Return whether ``candidate`` is a blocking session, connection or engine."""
    return isinstance(candidate, (Session, scoped_session, Connection, Engine))


def has_uncommitted_writes(source: Any) -> bool:
    """Check a session's unflushed changes, and query the server if a transaction is open."""
    source = source() if isinstance(source, scoped_session) else source
    if isinstance(source, Session):
        is_changed = source.new or source.deleted or any(map(source.is_modified, source.dirty))
        return bool(is_changed) or any(map(has_uncommitted_writes, _connections_of(source)))
    if isinstance(source, Engine) or (watched := _watch(source)) is None or not watched.in_transaction():
        return False
    return bool(source.exec_driver_sql(transactions.HAS_WRITTEN_SQL).scalar())


def _connections_of(session: Session) -> set[Connection]:
    transaction = session.get_transaction()
    return set() if transaction is None else {entry[0] for entry in list(transaction._connections.values())}


def _watch(connection: Connection) -> WatchedConnection | None:
    if connection.dialect.name != "postgresql" or connection.closed or connection.invalidated:
        return None
    watched = _watch_pooled(connection.connection)
    if isinstance(watched, DbapiConnection):
        _wrap_dialect(connection.dialect)
    return watched


def _watch_pooled(pooled: Any) -> WatchedConnection:
    watched: WatchedConnection | None = pooled.info.get(_KEY)
    if watched is None:
        watched = pooled.info[_KEY] = drivers.watch(pooled.dbapi_connection, pooled.driver_connection)
    return watched


def _wrap_dialect(dialect: Any) -> None:
    """Record the statements and commits of another driver. No event is sent after a commit."""
    if vars(dialect).get(_KEY):
        return
    setattr(dialect, _KEY, True)

    def execute(method: Any, cursor: Any, statement: str, *args: Any, **kwargs: Any) -> Any:
        context = kwargs.get("context", args[-1] if args else None)
        connection = getattr(context, "root_connection", None)
        watched = connection and _watch(connection)
        if not isinstance(watched, DbapiConnection) or watched.has_driver_hooks:
            return method(cursor, statement, *args, **kwargs)
        with watched.statement(classify(statement), cursor, statement, args[0] if args else None):
            return method(cursor, statement, *args, **kwargs)

    def end_transaction(method: Any, pooled: Any) -> None:
        info = getattr(pooled, "info", None)  # a detached connection has no `driver_connection`
        try:
            method(pooled)
        finally:
            if isinstance(info, dict) and _KEY in info:
                info[_KEY].observe()

    def commit_prepared(method: Any, *args: Any, **kwargs: Any) -> None:
        try:
            method(*args, **kwargs)
        finally:
            transactions.record_commit()

    for name in ("do_execute", "do_executemany", "do_execute_no_params"):
        setattr(dialect, name, functools.partial(execute, getattr(dialect, name)))
    for name in ("do_commit", "do_rollback"):
        setattr(dialect, name, functools.partial(end_transaction, getattr(dialect, name)))
    dialect.do_commit_twophase = functools.partial(commit_prepared, dialect.do_commit_twophase)


def _on_checkout(_dbapi_connection: Any, record: Any, _proxy: Any) -> None:
    """Watch a connection before other handlers use it. This also covers ``Engine.raw_connection()``."""
    driver = record.driver_connection
    is_known = type(driver).__module__.startswith(("asyncpg.", "pg8000."))
    if is_known or is_psycopg(driver) or hasattr(driver, "pgconn_ptr"):
        _watch_pooled(record)


def _on_begin(connection: Connection) -> None:
    if _watch(connection) is not None:
        reference = weakref.ref(connection)
        transactions.join(reference, functools.partial(_report_connection, reference))


def _report_connection(reference: weakref.ref[Connection]) -> TransactionState | None:
    if (connection := reference()) is None or (watched := _watch(connection)) is None:
        return None
    return watched.report() or (
        SNAPSHOT if connection.in_transaction() and _is_snapshot(connection) else CURRENT
    )


def _is_snapshot(bind: Engine | Connection) -> bool:
    if bind.dialect.name != "postgresql":
        return False
    level = bind.get_execution_options().get("isolation_level")
    return transactions.is_snapshot_level(level or getattr(bind.dialect, "default_isolation_level", None))


def _on_execute(connection: Any, _cursor: Any, sql: str, parameters: Any, context: Any, _many: bool) -> None:
    """Record a loader's equalities, and the tables that its ``schema_translate_map`` substitutes."""
    if connection.dialect.name != "postgresql":
        statement_hooks.note_unwatched(f"a {connection.dialect.name} database")
    elif recordings():
        equalities.announce(sql, parameters, functools.partial(_find_conditions, context))
    for load in running_loads.get():
        schemas = getattr(context, "execution_options", {}).get("schema_translate_map") or {}
        for name in load.tables:
            schema, _, table = name.rpartition(".")
            if translated := schemas.get(schema or None):
                load.add_table(name, f"{translated}.{table}")


def _find_conditions(context: Any) -> equalities.Conditions:
    return equalities.Conditions(sqlalchemy_queries.selections(context), sqlalchemy_queries.texts(context))


def _join_session(session: Session, _cause: object = None) -> None:
    reference = weakref.ref(session)
    transactions.join(reference, functools.partial(_report_session, reference))


def _report_session(reference: weakref.ref[Session]) -> TransactionState | None:
    if (session := reference()) is None:
        return None
    if (transaction := session._transaction) is None:
        return CURRENT
    if not session._is_clean():  # a query would flush these changes first
        return WRITING
    if not transaction._connections:
        return SNAPSHOT if session.bind is not None and _is_snapshot(session.bind) else CURRENT
    states = (_watch(connection) for connection in _connections_of(session))
    return max((watched.report() or CURRENT for watched in states if watched is not None), default=CURRENT)


def _wrap_identity_map() -> None:
    """Detect a loader that gets an object from before its load. Queries do not refresh such an object."""
    identity_map: Any = type(Session().identity_map)  # its name differs between versions
    get = identity_map.get

    @functools.wraps(get)
    def get_and_check(self: Any, key: Any, default: Any = None) -> Any:
        found = get(self, key, default)
        for load in running_loads.get():
            if (self, key) in load.fresh_objects:
                continue
            state = None if found is default else instance_state(found)
            if state is None or state.dict.keys().isdisjoint(state.manager):  # missing or expired
                load.fresh_objects.add((self, key))
            else:
                load.problem = _STALE_OBJECT.format(type(found).__name__)
        return found

    identity_map.get = get_and_check


def _record_engines() -> None:
    initialize = Engine.__init__

    @functools.wraps(initialize)
    def initialize_and_record(self: Engine, *args: Any, **kwargs: Any) -> None:
        initialize(self, *args, **kwargs)
        _record_engine(self)

    Engine.__init__ = initialize_and_record  # type: ignore[method-assign]


def _record_engine(engine: Engine) -> None:
    known_databases.update(database_names([engine]) or [""])


def _install() -> None:
    _wrap_identity_map()
    _record_engines()
    initialize = Session.__init__

    # The task that creates a session takes part in its transactions, even if child tasks run the statements.
    @functools.wraps(initialize)
    def initialize_and_join(self: Session, *args: Any, **kwargs: Any) -> None:
        initialize(self, *args, **kwargs)
        _join_session(self)

    Session.__init__ = initialize_and_join  # type: ignore[method-assign]
    event.listen(Session, "after_transaction_create", _join_session)
    event.listen(Session, "before_attach", _join_session)
    event.listen(Engine, "before_cursor_execute", _on_execute)
    Engine.raw_connection = statement_hooks.untracked(Engine.raw_connection)  # type: ignore[method-assign]
    event.listen(Pool, "checkout", _on_checkout)
    event.listen(Engine, "begin", _on_begin)
    event.listen(Engine, "begin_twophase", lambda connection, _xid: _on_begin(connection))
    for existing in transactions.instances_of(Engine, RootTransaction, *RootTransaction.__subclasses__()):
        if isinstance(existing, Engine) and hasattr(existing, "url"):
            _record_engine(existing)
        if getattr(existing, "is_active", False) and (watched := _watch(existing.connection)):
            watched.adopt()
        elif hasattr(existing, "dialect") and existing.dialect.name == "postgresql":
            transactions.record_commit()


_install()

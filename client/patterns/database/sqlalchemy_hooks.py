"""Watches SQLAlchemy's PostgreSQL connections and all sessions."""

import functools
import weakref
from typing import Any, Final

from sqlalchemy import Connection, Dialect, Engine, Pool, RootTransaction, event
from sqlalchemy.orm import Session, scoped_session
from sqlalchemy.orm.attributes import instance_state

from pycluster.client.patterns.cache.keys.passed_connections import database_names
from pycluster.client.patterns.database import (
    drivers,
    equalities,
    sqlalchemy_queries,
    statement_hooks,
    transactions,
)
from pycluster.client.patterns.database.dbapi_hooks import DbapiConnection, is_psycopg, unwrap
from pycluster.client.patterns.database.transactions import CURRENT, SNAPSHOT, WRITING, contained, hook_failed
from pycluster.client.patterns.database.watched_connection import HAS_WRITTEN_SQL, WatchedConnection
from pycluster.client.patterns.freshness.loads import process_loads, running_loads
from pycluster.client.patterns.freshness.recording import recordings
from pycluster.client.patterns.freshness.tracker import TransactionState, known_databases

_KEY: Final = "_pycluster_watched"
_EXECUTE_METHODS: Final = ("do_execute", "do_executemany", "do_execute_no_params")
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
    return bool(source.exec_driver_sql(HAS_WRITTEN_SQL).scalar())


def _connections_of(session: Session) -> set[Connection]:
    transaction = session.get_transaction()
    return set() if transaction is None else {entry[0] for entry in list(transaction._connections.values())}


def _watch(connection: Connection) -> WatchedConnection | None:
    # The public `connection.connection` would reconnect an invalidated connection.
    if (pooled := connection._dbapi_connection) is None or connection.dialect.name != "postgresql":
        return None
    watched: WatchedConnection | None = pooled.info.get(_KEY) or (
        _watch_pooled(pooled) if pooled.is_valid else None
    )
    if watched is not None and not watched.has_driver_hooks and _KEY not in vars(connection.dialect):
        _wrap_dialect(connection.dialect)
    return watched


def _watch_pooled(pooled: Any) -> WatchedConnection | None:
    watched: WatchedConnection | None = pooled.info.get(_KEY)
    if watched is None:
        watched = pooled.info[_KEY] = drivers.watch(pooled.dbapi_connection, pooled.driver_connection)
    return watched


def _wrap_dialect(dialect: Any) -> None:
    """Record the statements and commits of another driver. No event is sent after a commit."""
    setattr(dialect, _KEY, True)

    watch = contained(_watch)

    def execute(method: Any, cursor: Any, *args: Any, **kwargs: Any) -> Any:
        connection = getattr(kwargs.get("context", args[-1]), "root_connection", None)
        watched = connection and watch(connection)
        if not isinstance(watched, DbapiConnection):
            return method(cursor, *args, **kwargs)
        return watched.send(cursor, "execute", method, (cursor, *args), kwargs)

    def end_transaction(method: Any, pooled: Any) -> None:
        info = getattr(pooled, "info", None)  # a detached connection has no `driver_connection`
        try:
            method(pooled)
        finally:
            if isinstance(info, dict) and (watched := info.get(_KEY)) is not None:
                watched.observe()

    def commit_prepared(method: Any, *args: Any, **kwargs: Any) -> None:
        try:
            method(*args, **kwargs)
        finally:
            transactions.record_commit()

    for name in _EXECUTE_METHODS:
        setattr(dialect, name, functools.partial(execute, getattr(dialect, name)))
    for name in ("do_commit", "do_rollback"):
        setattr(dialect, name, functools.partial(end_transaction, getattr(dialect, name)))
    dialect.do_commit_twophase = functools.partial(commit_prepared, dialect.do_commit_twophase)


def _on_checkout(_dbapi_connection: Any, record: Any, _proxy: Any) -> None:
    """Watch a connection before other handlers use it. This also covers ``Engine.raw_connection()``."""
    if _KEY not in record.info:
        _watch_checked_out(record)


@contained
def _watch_checked_out(record: Any) -> None:
    driver = unwrap(record.driver_connection)
    is_known = type(driver).__module__.startswith(("asyncpg.", "pg8000."))
    if is_known or is_psycopg(driver) or hasattr(driver, "pgconn_ptr"):
        _watch_pooled(record)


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


def _on_execute(_cursor: Any, sql: str, *args: Any) -> None:
    if process_loads and (context := args[-1]) is not None:
        _note_execution(sql, args[0] if len(args) > 1 else None, context)


@contained
def _note_execution(sql: str, parameters: Any, context: Any) -> None:
    """Record a loader's equalities, and the tables that its ``schema_translate_map`` substitutes."""
    if context.dialect.name != "postgresql":
        statement_hooks.note_unwatched(f"a {context.dialect.name} database")
    elif recordings():
        equalities.announce(sql, parameters, functools.partial(_find_conditions, context))
    for load in running_loads.get():
        schemas = getattr(context, "execution_options", {}).get("schema_translate_map") or {}
        load.translated_schemas.update(filter(None, schemas.values()))
        for name in load.tables:
            schema, _, table = name.rpartition(".")
            if translated := schemas.get(schema or None):
                load.add_table(name, f"{translated}.{table}")


def _find_conditions(context: Any) -> equalities.Conditions:
    return equalities.Conditions(sqlalchemy_queries.selections(context), sqlalchemy_queries.texts(context))


def _join_session(session: Session, _cause: object = None) -> None:
    try:
        if (reference := weakref.ref(session)) not in transactions.joined_transactions.get():
            transactions.join(reference, functools.partial(_report_session, reference))
    except Exception:
        hook_failed()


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


@contained
def _check_object(identity: tuple[Any, Any], found: object) -> None:
    """Detect a loader that gets an object from before its load. Queries do not refresh such an object."""
    for load in running_loads.get():
        if identity not in load.fresh_objects:
            state = None if found is None else instance_state(found)
            if state is None or state.dict.keys().isdisjoint(state.manager):  # missing or expired
                load.fresh_objects.add(identity)
            else:
                load.reject(_STALE_OBJECT.format(type(found).__name__))


def install_for_loads() -> None:
    """Check the objects that a loader gets, and exclude the queries that set up a connection."""
    identity_map: Any = type(Session().identity_map)  # its name differs between versions
    get = identity_map.get

    @functools.wraps(get)
    def get_and_check(self: Any, key: Any, default: Any = None) -> Any:
        found = get(self, key, default)
        if process_loads:
            _check_object((self, key), None if found is default else found)
        return found

    identity_map.get = get_and_check
    Engine.raw_connection = statement_hooks.untracked(Engine.raw_connection)  # type: ignore[method-assign]


def install_for_recordings() -> None:
    """Record the databases of all engines."""
    # `create_engine` inspects the code of `Engine.__init__`, so a wrapper there would hide its parameters.
    created = vars(Dialect)["engine_created"].__func__

    @functools.wraps(created)
    def record_created(dialect: type[Dialect], engine: Engine) -> None:
        created(dialect, engine)
        _record_engine(engine)

    Dialect.engine_created = classmethod(record_created)  # type: ignore[assignment]
    for engine in transactions.instances_of(Engine):
        if hasattr(engine, "url"):
            _record_engine(engine)


@contained
def _record_engine(engine: Engine) -> None:
    known_databases.update(database_names([engine]) or [""])


def install() -> None:
    """Watch all sessions, engines and pools."""
    initialize, begin = Session.__init__, RootTransaction.__init__

    # A listener for `begin` would make every statement of the process dispatch all connection events.
    @functools.wraps(begin)
    def join_and_begin(self: RootTransaction, connection: Connection) -> None:
        try:
            if _watch(connection) is not None:
                reference = weakref.ref(connection)
                transactions.join(reference, functools.partial(_report_connection, reference))
        except Exception:
            hook_failed()
        begin(self, connection)

    # The task that creates a session takes part in its transactions, even if child tasks run the statements.
    @functools.wraps(initialize)
    def initialize_and_join(self: Session, *args: Any, **kwargs: Any) -> None:
        initialize(self, *args, **kwargs)
        _join_session(self)

    RootTransaction.__init__ = join_and_begin  # type: ignore[method-assign]
    Session.__init__ = initialize_and_join  # type: ignore[method-assign]
    event.listen(Session, "after_transaction_create", _join_session)
    event.listen(Session, "before_attach", _join_session)
    for name in _EXECUTE_METHODS:
        event.listen(Engine, name, _on_execute)
    event.listen(Pool, "checkout", _on_checkout)
    for existing in transactions.instances_of(Engine, RootTransaction, *RootTransaction.__subclasses__()):
        if getattr(existing, "is_active", False) and (watched := _watch(existing.connection)):
            watched.adopt()
        elif hasattr(existing, "dialect") and existing.dialect.name == "postgresql":
            transactions.record_commit()

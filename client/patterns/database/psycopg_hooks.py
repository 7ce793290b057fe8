"""Watches psycopg 3 connections, including those that Django and SQLAlchemy open.

psycopg has no hooks, so this module wraps methods of its classes. They affect only watched connections.
"""

import contextlib
import functools
import inspect
import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, Final

import psycopg
from psycopg.cursor import Cursor  # a tracing agent can replace `psycopg.Cursor` with a proxy
from psycopg.cursor_async import AsyncCursor
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row
from psycopg.sql import Composable

from pycluster.client.patterns.database import statement_hooks, written_tables
from pycluster.client.patterns.database.dbapi_hooks import unwrap
from pycluster.client.patterns.database.statement_hooks import Statement, around
from pycluster.client.patterns.database.statements import Effects
from pycluster.client.patterns.database.transactions import contained, joined_transactions
from pycluster.client.patterns.database.watched_connection import (
    HAS_WRITTEN_SQL,
    READ,
    WatchedConnection,
    plain_statements,
)
from pycluster.client.patterns.freshness.commits import record_table_commit
from pycluster.client.patterns.freshness.loads import process_loads
from pycluster.client.patterns.freshness.tracker import known_servers

_ATTRIBUTE: Final = "_pycluster_watched"
_IDLE, _INTRANS = int(TransactionStatus.IDLE), int(TransactionStatus.INTRANS)  # an enum is slow to look up
_BUSY: Final = frozenset({TransactionStatus.ACTIVE, TransactionStatus.INTRANS, TransactionStatus.INERROR})
_USABLE: Final = frozenset({TransactionStatus.IDLE, TransactionStatus.INTRANS})
_SERVER_CURSORS: Final = (psycopg.ServerCursor, psycopg.AsyncServerCursor)
_COMMIT: Final = Effects(commits=True)
_UNWATCHED: Final = contextlib.nullcontext()
_execute: Final[Any] = Cursor.execute
_execute_async: Final[Any] = AsyncCursor.execute


class PsycopgConnection(WatchedConnection):
    """The state of a psycopg connection. It does not keep the connection open."""

    def __init__(self, connection: psycopg.BaseConnection[Any]) -> None:
        self._connection = weakref.ref(connection)
        super().__init__()

    def is_closed(self) -> bool:
        connection = self._connection()
        return connection is None or connection.pgconn.transaction_status == TransactionStatus.UNKNOWN

    def in_transaction(self) -> bool:
        if (connection := self._connection()) is None:
            return False
        # In pipeline mode, statements stay uncommitted until the next synchronization point.
        status = connection.pgconn.transaction_status
        return connection.pgconn.pipeline_status != 0 if status == _IDLE else status in _BUSY

    def can_query(self, effects: Effects | None = None) -> bool:
        if (connection := self._connection()) is None:
            return False
        return connection.pgconn.transaction_status in _USABLE and not connection.pgconn.pipeline_status

    def query_value(self, sql: str) -> Any:
        return query_value(self._connection(), sql)

    def is_standby(self) -> bool:
        return (connection := self._connection()) is not None and _is_standby(connection)

    def database_name(self) -> str | None:
        if self.is_closed() or (connection := self._connection()) is None:
            return None
        return connection.pgconn.db.decode(errors="replace")

    def is_autocommit(self) -> bool:
        return (connection := self._connection()) is None or connection.autocommit

    def driver_uses_snapshot(self) -> bool | None:
        level = None if (connection := self._connection()) is None else connection.isolation_level
        return None if level is None else level >= psycopg.IsolationLevel.REPEATABLE_READ


def watch(connection: psycopg.BaseConnection[Any]) -> WatchedConnection:
    """Start watching a connection, unless it is watched, and return its state."""
    watched: WatchedConnection | None = getattr(connection, _ATTRIBUTE, None)
    if watched is None:
        connection = unwrap(connection)
        watched = vars(connection).setdefault(_ATTRIBUTE, PsycopgConnection(connection))
    return watched


def watch_pool(pool: Any) -> None:
    """Watch every connection that a psycopg_pool pool hands out from now on."""
    if vars(pool).get(_ATTRIBUTE):
        return
    getconn, join = pool.getconn, contained(lambda connection: watch(connection).join())

    def get(*args: Any, **kwargs: Any) -> Any:
        join(connection := getconn(*args, **kwargs))
        return connection

    async def get_async(*args: Any, **kwargs: Any) -> Any:
        join(connection := await getconn(*args, **kwargs))
        return connection

    pool.getconn = get_async if inspect.iscoroutinefunction(getconn) else get
    setattr(pool, _ATTRIBUTE, True)


def has_uncommitted_writes(connection: psycopg.Connection[Any]) -> bool:
    """Query the server if a transaction is open. A failed or busy transaction counts as writing."""
    if (status := connection.pgconn.transaction_status) != TransactionStatus.INTRANS:
        return status in _BUSY
    return bool(query_value(connection, HAS_WRITTEN_SQL))


async def has_uncommitted_writes_async(connection: psycopg.AsyncConnection[Any]) -> bool:
    """Async version of :func:`has_uncommitted_writes`."""
    if (status := connection.pgconn.transaction_status) != TransactionStatus.INTRANS:
        return status in _BUSY
    return bool(await _query_value_async(connection, HAS_WRITTEN_SQL))


def query_value(connection: Any, sql: str) -> Any:
    """Return the single value, if any, of a statement that the hooks do not see."""
    with Cursor(unwrap(connection), row_factory=tuple_row) as cursor:
        return _decode(cursor.fetchall()[0][0]) if _execute(cursor, sql, prepare=False).description else None


async def _query_value_async(connection: psycopg.AsyncConnection[Any], sql: str) -> Any:
    async with AsyncCursor(unwrap(connection), row_factory=tuple_row) as cursor:
        await _execute_async(cursor, sql, prepare=False)
        return _decode((await cursor.fetchall())[0][0]) if cursor.description else None


def _decode(value: Any) -> Any:
    return value.decode() if isinstance(value, bytes) else value  # SQL_ASCII connections return bytes


def _is_standby(connection: Any) -> bool:
    return not connection.closed and connection.pgconn.parameter_status(b"in_hot_standby") == b"on"


@contained
def _note_unwatched(cursor: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
    if statement_hooks.is_tracked():
        description = "a psycopg connection that was not passed to `db.watch`"
        sql = _describe(cursor, args, kwargs).sql
        statement_hooks.note_unwatched(description, _is_standby(cursor.connection), sql)


def _describe(cursor: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Statement:
    sql = args[0] if args else kwargs.get("query", kwargs.get("statement"))
    parameters = args[1] if len(args) > 1 else kwargs.get("params")
    try:
        if isinstance(sql, Composable):
            sql = sql.as_bytes(cursor)
        elif hasattr(sql, "interpolations"):
            sql, parameters = _split_template(sql, cursor)
    except Exception:  # psycopg raises the same error when it converts the query
        sql = None
    is_server_side = isinstance(cursor, _SERVER_CURSORS)
    return Statement(sql, parameters, None, is_server_side, cursor.name if is_server_side else None)


def _split_template(template: Any, cursor: Any) -> tuple[str, list[object]]:
    """Return the text and the parameters of a template string."""
    parts, parameters = list[str](), list[object]()
    for item in template:
        if isinstance(item, str):
            parts.append(item)
        elif item.format_spec in ("i", "l", "q"):  # an identifier, a literal or SQL
            parts.append(psycopg.sql.as_string(type(template)(item), cursor))
        else:
            parts.append("$1")
            parameters.append(item.value)
    return "".join(parts), parameters


def _statement(cursor: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Return the blocking or async context manager that records a statement."""
    if (watched := getattr(connection := cursor.connection, _ATTRIBUTE, None)) is None:
        if process_loads:
            _note_unwatched(cursor, args, kwargs)
        return _UNWATCHED
    actions = around(watched, functools.partial(_describe, cursor, args, kwargs))
    if isinstance(cursor, AsyncCursor):
        return statement_hooks.performing_async(actions, functools.partial(_query_value_async, connection))
    return statement_hooks.performing(actions, functools.partial(query_value, connection))


def _wrap_execute(method: Any, is_plain: bool = True) -> Any:
    def execute(self: Any, *args: Any, **kwargs: Any) -> Any:
        watched, sql = getattr(self._conn, _ATTRIBUTE, None), args[0] if args and is_plain else None
        if not process_loads:
            if watched is None:
                return method(self, *args, **kwargs)
            table = plain_statements.get(sql) if type(sql) is str and watched._name in known_servers else None
            if table == "" and (watched._default_is_snapshot is not None or self._conn._autocommit):
                return method(self, *args, **kwargs)  # `wait` notices if it begins a transaction
            if table and (tables := written_tables.reach(watched._name, table)):
                try:
                    return method(self, *args, **kwargs)
                finally:
                    (watched.finish_write if watched._is_open else record_table_commit)(tables)
        if not (watched and (finish := watched.start_untracked(sql))):
            with _statement(self, args, kwargs):
                return method(self, *args, **kwargs)
        try:
            return method(self, *args, **kwargs)
        finally:
            finish()

    async def execute_async(self: Any, *args: Any, **kwargs: Any) -> Any:
        watched = getattr(self._conn, _ATTRIBUTE, None)
        if not (watched and args and is_plain and (finish := watched.start_untracked(args[0]))):
            async with _statement(self, args, kwargs):
                return await method(self, *args, **kwargs)
        try:
            return await method(self, *args, **kwargs)
        finally:
            finish()

    return execute, execute_async


def _wrap_copy(method: Any) -> Any:
    def copy(self: Any, *args: Any, **kwargs: Any) -> Iterator[Any]:
        with _statement(self, args, kwargs), method(self, *args, **kwargs) as operation:
            yield operation

    async def copy_async(self: Any, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        async with _statement(self, args, kwargs), method(self, *args, **kwargs) as operation:
            yield operation

    return contextlib.contextmanager(copy), contextlib.asynccontextmanager(copy_async)


def _wrap_stream(method: Any) -> Any:
    def stream(self: Any, *args: Any, **kwargs: Any) -> Iterator[Any]:
        with _statement(self, args, kwargs):
            yield from method(self, *args, **kwargs)

    async def stream_async(self: Any, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        async with (
            _statement(self, args, kwargs),
            contextlib.aclosing(method(self, *args, **kwargs)) as rows,
        ):
            async for row in rows:
                yield row

    return stream, stream_async


def _wrap_close(method: Any) -> Any:
    """Wrap a server-side cursor's ``close``, to verify that fetching its rows has not written."""

    @contained
    def to_verify(cursor: Any) -> WatchedConnection | None:
        watched: WatchedConnection | None = getattr(cursor.connection, _ATTRIBUTE, None)
        is_needed = watched is not None and not cursor.closed and watched.should_verify(READ)
        return watched if watched is not None and is_needed and watched.can_query() else None

    def close(self: Any) -> None:
        if (watched := to_verify(self)) is not None:
            with watched.containing():
                watched.learn_written(query_value(self.connection, HAS_WRITTEN_SQL))
                watched.close_cursor(self.name)
        method(self)

    async def close_async(self: Any) -> None:
        if (watched := to_verify(self)) is not None:
            with watched.containing():
                watched.learn_written(await _query_value_async(self.connection, HAS_WRITTEN_SQL))
                watched.close_cursor(self.name)
        await method(self)

    return close, close_async


def _wrap_wait(method: Any) -> Any:
    """Wrap the method that every exchange with the server passes through. Few change the transaction."""

    def wait(self: Any, gen: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            return method(self, gen, *args, **kwargs) if args or kwargs else method(self, gen)  # faster
        finally:
            if (watched := getattr(self, _ATTRIBUTE, None)) is not None and (
                self.pgconn.transaction_status != (_INTRANS if watched._is_open else _IDLE)
                or self._pipeline is not None
                or (watched._is_open and (watched, watched._number) not in joined_transactions.get())
            ):
                watched.observe()

    async def wait_async(self: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            return await method(self, *args, **kwargs)
        finally:
            if (watched := getattr(self, _ATTRIBUTE, None)) is not None:
                watched.observe()

    return wait, wait_async


@contained
def _record(effects: Effects, owner: Any) -> None:
    if (watched := getattr(getattr(owner, "_conn", owner), _ATTRIBUTE, None)) is not None:
        if effects is _COMMIT and not watched._is_open:
            return  # except in a pipeline, `wait` has seen the end of the transaction
        watched.start(effects)
        watched.finish(effects)


def _wrap_control(method: Any, effects: Effects) -> Any:
    """Wrap a method of a connection or a pipeline that can end a transaction."""
    report = functools.partial(_record, effects)

    def control(self: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            return method(self, *args, **kwargs)
        finally:
            report(self)

    async def control_async(self: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            return await method(self, *args, **kwargs)
        finally:
            report(self)

    return control, control_async


def install() -> None:
    """Wrap the methods that send statements and end transactions."""
    cursors, connections = (Cursor, AsyncCursor), (psycopg.Connection, psycopg.AsyncConnection)
    wrappers: list[tuple[tuple[type, type], str, Callable[[Any], Any]]] = [
        (cursors, "execute", _wrap_execute),
        (cursors, "executemany", _wrap_execute),
        (cursors, "copy", _wrap_copy),
        (cursors, "stream", _wrap_stream),
        (_SERVER_CURSORS, "execute", functools.partial(_wrap_execute, is_plain=False)),
        (_SERVER_CURSORS, "close", _wrap_close),
        (connections, "wait", _wrap_wait),
        (connections, "commit", functools.partial(_wrap_control, effects=_COMMIT)),
        (connections, "tpc_commit", functools.partial(_wrap_control, effects=Effects(writes=True))),
        (
            (psycopg.Pipeline, psycopg.AsyncPipeline),
            "__exit__",
            functools.partial(_wrap_control, effects=Effects()),
        ),
    ]
    for classes, name, wrap in wrappers:
        for is_async, owner in enumerate(classes):
            attribute = name.replace("__exit__", "__aexit__") if is_async else name
            method = getattr(owner, attribute)
            setattr(owner, attribute, functools.wraps(method)(wrap(method)[is_async]))

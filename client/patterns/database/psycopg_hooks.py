"""Watches psycopg 3 connections, including those that Django and SQLAlchemy open.

psycopg has no hooks, so this module wraps methods of its classes. They affect only watched connections.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, Final

import psycopg
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row
from psycopg.sql import Composable

from pycluster.client.patterns.database import statement_hooks
from pycluster.client.patterns.database.statement_tracking import Actions, track
from pycluster.client.patterns.database.statements import Effects, classify
from pycluster.client.patterns.database.transactions import HAS_WRITTEN_SQL, WatchedConnection

_ATTRIBUTE: Final = "_pycluster_watched"
_BUSY: Final = frozenset({TransactionStatus.ACTIVE, TransactionStatus.INTRANS, TransactionStatus.INERROR})
_USABLE: Final = frozenset({TransactionStatus.IDLE, TransactionStatus.INTRANS})
_SERVER_CURSORS: Final = (psycopg.ServerCursor, psycopg.AsyncServerCursor)
_UNTRACKED: Final = contextlib.nullcontext()
_execute: Final[Any] = psycopg.Cursor.execute
_execute_async: Final[Any] = psycopg.AsyncCursor.execute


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
        return status in _BUSY or (
            status == TransactionStatus.IDLE and bool(connection.pgconn.pipeline_status)
        )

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
        watched = vars(connection).setdefault(_ATTRIBUTE, PsycopgConnection(connection))
    return watched


def watch_pool(pool: Any) -> None:
    """Watch every connection that a psycopg_pool pool hands out from now on."""
    if vars(pool).get(_ATTRIBUTE):
        return
    getconn = pool.getconn

    def get(*args: Any, **kwargs: Any) -> Any:
        watch(connection := getconn(*args, **kwargs)).join()
        return connection

    async def get_async(*args: Any, **kwargs: Any) -> Any:
        watch(connection := await getconn(*args, **kwargs)).join()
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


def query_value(connection: psycopg.Connection[Any], sql: str) -> Any:
    """Return the single value, if any, of a statement that the hooks do not see."""
    with psycopg.Cursor(connection, row_factory=tuple_row) as cursor:
        return _decode(cursor.fetchall()[0][0]) if _execute(cursor, sql, prepare=False).description else None


async def _query_value_async(connection: psycopg.AsyncConnection[Any], sql: str) -> Any:
    async with psycopg.AsyncCursor(connection, row_factory=tuple_row) as cursor:
        await _execute_async(cursor, sql, prepare=False)
        return _decode((await cursor.fetchall())[0][0]) if cursor.description else None


def _decode(value: Any) -> Any:
    return value.decode() if isinstance(value, bytes) else value  # SQL_ASCII connections return bytes


def _is_standby(connection: Any) -> bool:
    return not connection.closed and connection.pgconn.parameter_status(b"in_hot_standby") == b"on"


def _note_unwatched(connection: Any) -> None:
    description = "a psycopg connection that was not passed to `db.watch`"
    statement_hooks.note_unwatched(description, _is_standby(connection))


def _next_probe(connection: Any, watched: WatchedConnection, effects: Effects) -> str | None:
    probe = watched.next_probe(effects)
    return probe if probe and _can_query(connection) else None


def _can_query(connection: Any) -> bool:
    return connection.pgconn.transaction_status in _USABLE and not connection.pgconn.pipeline_status


def _text(cursor: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> object:
    query = args[0] if args else kwargs.get("query", kwargs.get("statement"))
    try:
        return query.as_bytes(cursor) if isinstance(query, Composable) else query
    except Exception:  # psycopg raises the same error when it converts the query
        return None


def _track(
    connection: Any, watched: WatchedConnection, sql: object, args: tuple[Any, ...], kwargs: dict[str, Any]
) -> Actions[None]:
    return track(watched, sql, args[1] if len(args) > 1 else kwargs.get("params"), _can_query(connection))


@contextlib.contextmanager
def _statement(cursor: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Iterator[None]:
    connection = cursor.connection
    if (watched := getattr(connection, _ATTRIBUTE, None)) is None:
        _note_unwatched(connection)
        yield
        return
    effects = classify(text := _text(cursor, args, kwargs))
    while probe := _next_probe(connection, watched, effects):
        watched.learn(probe, query_value(connection, probe), effects.table)
    tracking: contextlib.AbstractContextManager[None] = _UNTRACKED
    if statement_hooks.is_tracked():
        actions = _track(connection, watched, text, args, kwargs)
        tracking = statement_hooks.performing(actions, functools.partial(query_value, connection))
    with tracking:
        watched.start(effects)
        if isinstance(cursor, _SERVER_CURSORS):
            watched.open_cursor(effects, cursor.name)
        try:
            yield
            for sql, learn in watched.checks(effects) if _can_query(connection) else ():
                learn(query_value(connection, sql))
        finally:
            watched.finish(effects)


@contextlib.asynccontextmanager
async def _statement_async(cursor: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> AsyncIterator[None]:
    connection = cursor.connection
    if (watched := getattr(connection, _ATTRIBUTE, None)) is None:
        _note_unwatched(connection)
        yield
        return
    effects = classify(text := _text(cursor, args, kwargs))
    while probe := _next_probe(connection, watched, effects):
        watched.learn(probe, await _query_value_async(connection, probe), effects.table)
    tracking: contextlib.AbstractAsyncContextManager[None] = _UNTRACKED
    if statement_hooks.is_tracked():
        actions = _track(connection, watched, text, args, kwargs)
        tracking = statement_hooks.performing_async(
            actions, functools.partial(_query_value_async, connection)
        )
    async with tracking:
        watched.start(effects)
        if isinstance(cursor, _SERVER_CURSORS):
            watched.open_cursor(effects, cursor.name)
        try:
            yield
            for sql, learn in watched.checks(effects) if _can_query(connection) else ():
                learn(await _query_value_async(connection, sql))
        finally:
            watched.finish(effects)


def _wrap_execute(method: Any) -> Any:
    def execute(self: Any, *args: Any, **kwargs: Any) -> Any:
        with _statement(self, args, kwargs):
            return method(self, *args, **kwargs)

    async def execute_async(self: Any, *args: Any, **kwargs: Any) -> Any:
        async with _statement_async(self, args, kwargs):
            return await method(self, *args, **kwargs)

    return execute, execute_async


def _wrap_copy(method: Any) -> Any:
    def copy(self: Any, *args: Any, **kwargs: Any) -> Iterator[Any]:
        with _statement(self, args, kwargs), method(self, *args, **kwargs) as operation:
            yield operation

    async def copy_async(self: Any, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        async with _statement_async(self, args, kwargs), method(self, *args, **kwargs) as operation:
            yield operation

    return contextlib.contextmanager(copy), contextlib.asynccontextmanager(copy_async)


def _wrap_stream(method: Any) -> Any:
    def stream(self: Any, *args: Any, **kwargs: Any) -> Iterator[Any]:
        with _statement(self, args, kwargs):
            yield from method(self, *args, **kwargs)

    async def stream_async(self: Any, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        async with (
            _statement_async(self, args, kwargs),
            contextlib.aclosing(method(self, *args, **kwargs)) as rows,
        ):
            async for row in rows:
                yield row

    return stream, stream_async


def _wrap_close(method: Any) -> Any:
    """Wrap a server-side cursor's ``close``, to verify that fetching its rows has not written."""

    def to_verify(cursor: Any) -> WatchedConnection | None:
        watched: WatchedConnection | None = getattr(cursor.connection, _ATTRIBUTE, None)
        is_needed = watched is not None and not cursor.closed and watched.should_verify(Effects(reads=True))
        return watched if is_needed and _can_query(cursor.connection) else None

    def close(self: Any) -> None:
        if (watched := to_verify(self)) is not None:
            watched.learn_written(query_value(self.connection, HAS_WRITTEN_SQL))
            watched.close_cursor(self.name)
        method(self)

    async def close_async(self: Any) -> None:
        if (watched := to_verify(self)) is not None:
            watched.learn_written(await _query_value_async(self.connection, HAS_WRITTEN_SQL))
            watched.close_cursor(self.name)
        await method(self)

    return close, close_async


def _wrap_control(method: Any, effects: Effects | None = None) -> Any:
    """Wrap a method of a connection or a pipeline that can begin or end a transaction."""

    def report(owner: Any) -> None:
        if (watched := getattr(getattr(owner, "_conn", owner), _ATTRIBUTE, None)) is None:
            return
        if effects is None:
            watched.observe()
        else:
            watched.start(effects)
            watched.finish(effects)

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


def _install() -> None:
    cursors, connections = (
        (psycopg.Cursor, psycopg.AsyncCursor),
        (psycopg.Connection, psycopg.AsyncConnection),
    )
    wrappers: list[tuple[tuple[type, type], str, Callable[[Any], Any]]] = [
        (cursors, "execute", _wrap_execute),
        (cursors, "executemany", _wrap_execute),
        (cursors, "copy", _wrap_copy),
        (cursors, "stream", _wrap_stream),
        (_SERVER_CURSORS, "execute", _wrap_execute),
        (_SERVER_CURSORS, "close", _wrap_close),
        (connections, "wait", _wrap_control),  # every exchange with the server passes through it
        (connections, "commit", functools.partial(_wrap_control, effects=Effects(commits=True))),
        (connections, "tpc_commit", functools.partial(_wrap_control, effects=Effects(writes=True))),
        ((psycopg.Pipeline, psycopg.AsyncPipeline), "__exit__", _wrap_control),
    ]
    for classes, name, wrap in wrappers:
        for is_async, owner in enumerate(classes):
            attribute = name.replace("__exit__", "__aexit__") if is_async else name
            method = getattr(owner, attribute)
            setattr(owner, attribute, functools.wraps(method)(wrap(method)[is_async]))


_install()

"""Detects the statements that asyncpg and pg8000 send without an ORM. Their reads cannot be tracked."""

import contextlib
import functools
import inspect
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from pycluster.client.patterns.database import statement_hooks
from pycluster.client.patterns.database.dbapi_hooks import find_watched, is_recorded
from pycluster.client.patterns.database.references import find_references
from pycluster.client.patterns.database.statements import Effects, classify
from pycluster.client.patterns.database.transactions import contained
from pycluster.client.patterns.database.watched_connection import WatchedConnection
from pycluster.client.patterns.freshness.loads import process_loads

type _Noted = tuple[WatchedConnection, Effects] | None
"""The connection of a statement and its effects, if that connection is watched."""

_ASYNCPG_METHODS: Final = (
    *("execute", "executemany", "fetch", "fetchmany", "fetchrow", "fetchval", "cursor"),
    *("copy_from_query", "copy_from_table", "copy_to_table", "copy_records_to_table"),
)
_ENDS_TRANSACTION: Final = re.compile(r"\s*(?:commit|rollback)\s*;?\s*\Z", re.IGNORECASE).match


def install_for_asyncpg() -> None:
    """Wrap the methods of asyncpg's connections and prepared statements."""
    from asyncpg import Connection
    from asyncpg.prepared_stmt import PreparedStatement

    def note_query(connection: Any, args: tuple[Any, ...]) -> _Noted:
        if not (process_loads or find_watched(connection)) or connection.is_closed():
            return None
        is_standby = getattr(connection.get_settings(), "in_hot_standby", None) == "on"
        return _note("asyncpg", connection, args[0] if args else None, is_standby)

    def note_prepared(statement: Any, _args: tuple[Any, ...]) -> _Noted:
        return note_query(statement._connection, (statement._query,))

    _wrap(Connection, _ASYNCPG_METHODS, note_query)
    _wrap(PreparedStatement, _ASYNCPG_METHODS, note_prepared)


def install_for_pg8000() -> None:
    """Wrap the methods that all of pg8000's interfaces send their statements with."""
    from pg8000.core import CoreConnection

    def note(connection: Any, args: tuple[Any, ...]) -> _Noted:
        if not (process_loads or find_watched(connection)):
            return None
        is_standby = dict(connection.parameter_statuses).get("in_hot_standby") == "on"
        return _note(
            "pg8000", connection, next((one for one in args if isinstance(one, str)), None), is_standby
        )

    _wrap(CoreConnection, ("execute_simple", "execute_unnamed", "execute_named"), note)


def _note(driver: str, connection: object, sql: object, is_standby: bool) -> _Noted:
    watched = find_watched(connection)
    if isinstance(sql, str) and _ENDS_TRANSACTION(sql):
        return None if watched is None else (watched, Effects())
    if process_loads and find_references(sql) is not None:
        statement_hooks.note_unwatched(statement_hooks.without_orm(driver), is_standby, sql)
    # A handler of a pool's events can select a tenant's schema, and SQLAlchemy an isolation level.
    # The checks that follow a read cannot be sent here, so it counts as one on an unwatched connection.
    return None if watched is None else (watched, classify(sql)._replace(reads=False))


@contextlib.contextmanager
def _running(watched: WatchedConnection, effects: Effects) -> Iterator[None]:
    with watched.containing():
        watched.start(effects)
    try:
        yield
    finally:
        watched.finish(effects)


def _wrap(owner: type, names: Iterable[str], note: Callable[[Any, tuple[Any, ...]], _Noted]) -> None:
    note = contained(note)

    def wrap(method: Any) -> Any:
        def send(self: Any, /, *args: Any, **kwargs: Any) -> Any:
            if is_recorded.get() or not (noted := note(self, args)):
                return method(self, *args, **kwargs)
            with _running(*noted):
                return method(self, *args, **kwargs)

        async def send_async(self: Any, /, *args: Any, **kwargs: Any) -> Any:
            if is_recorded.get() or not (noted := note(self, args)):
                return await method(self, *args, **kwargs)
            with _running(*noted):
                return await method(self, *args, **kwargs)

        return functools.wraps(method)(send_async if inspect.iscoroutinefunction(method) else send)

    for name in names:
        if hasattr(owner, name):
            setattr(owner, name, wrap(getattr(owner, name)))

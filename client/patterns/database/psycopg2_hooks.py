"""Sees the statements and commits of psycopg2.

Its factories miss every cursor and connection that is constructed from its class, as in
``RealDictCursor(connection)``. Only the base classes cover those, so the hooks replace their methods.
"""

import ctypes
import functools
import gc
from typing import Any, Final

import psycopg2.extensions
from psycopg2.sql import Composable

from pycluster.client.patterns.database import statement_hooks, written_tables
from pycluster.client.patterns.database.dbapi_hooks import (
    SENDING_METHODS,
    DbapiConnection,
    find_watched,
    sent_text,
    watched_by_id,
)
from pycluster.client.patterns.database.transactions import contained, joined_transactions, record_commit
from pycluster.client.patterns.database.watched_connection import plain_statements
from pycluster.client.patterns.freshness.commits import record_table_commit
from pycluster.client.patterns.freshness.loads import process_loads
from pycluster.client.patterns.freshness.tracker import known_servers

_ENDING_METHODS: Final = (
    *("commit", "rollback", "tpc_prepare", "tpc_commit", "tpc_rollback"),
    *("reset", "set_isolation_level", "set_client_encoding"),  # these roll back
)
_IDLE, _INTRANS, _BUSY = 0, 2, (1, 2, 3)
_SNAPSHOT_LEVELS: Final = (2, 3)
_Connection: Final[Any] = psycopg2.extensions.connection
_Cursor: Final[Any] = psycopg2.extensions.cursor
_execute: Final = _Cursor.execute


class Psycopg2Connection(DbapiConnection):
    """The state of a psycopg2 connection that an ORM has opened."""

    has_driver_hooks = True

    def is_closed(self) -> bool:
        return bool(self.connection.closed)

    def in_transaction(self) -> bool:
        return not self.connection.closed and self.connection.get_transaction_status() in _BUSY

    def is_standby(self) -> bool:
        return _is_standby(self.connection)

    def database_name(self) -> str | None:
        return None if self.connection.closed else str(self.connection.info.dbname)

    def driver_uses_snapshot(self) -> bool | None:
        return None if (level := self.connection.isolation_level) is None else level in _SNAPSHOT_LEVELS

    def query_value(self, sql: str) -> Any:
        with _Cursor(self.connection) as cursor:
            _execute(cursor, sql)
            return cursor.fetchone()[0] if cursor.description else None

    def statement_text(self, cursor: Any, query: object) -> object:
        return _statement_text(cursor, query)


def _statement_text(cursor: Any, query: object) -> object:
    return query.as_string(cursor) if isinstance(query, Composable) else query


def _is_standby(connection: Any) -> bool:
    return not connection.closed and connection.get_parameter_status("in_hot_standby") == "on"


@contained
def _note_unwatched(cursor: Any, method: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
    if statement_hooks.is_tracked():
        sql = sent_text(method, args, kwargs, functools.partial(_statement_text, cursor))
        description = statement_hooks.without_orm("psycopg2")
        statement_hooks.note_unwatched(description, _is_standby(cursor.connection), sql)


def _wrap_sending(name: str) -> Any:
    method = getattr(_Cursor, name)

    @functools.wraps(method)
    def send(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        if (watched := find_watched(self.connection)) is not None:
            return watched.send(self, name, method, (self, *args), kwargs)
        if process_loads:
            _note_unwatched(self, name, args, kwargs)
        return method(self, *args, **kwargs)

    return send


def _with_shortcut(send: Any) -> Any:
    """Wrap the hook of ``execute``, which ``plain_statements`` do not need."""

    @functools.wraps(_execute)
    def execute(self: Any, query: Any, vars: Any = None) -> Any:
        if process_loads:
            return send(self, query, vars)
        reference = watched_by_id.get(id(connection := self.connection))
        if reference is None or (watched := reference()) is None:
            return _execute(self, query, vars)
        table = plain_statements.get(query) if type(query) is str else None
        if table is None or watched._name not in known_servers:
            return send(self, query, vars)
        if not table and (watched._default_is_snapshot is not None or connection.autocommit):
            try:
                return _execute(self, query, vars)
            finally:
                if connection.get_transaction_status() != (_INTRANS if watched._is_open else _IDLE) or (
                    watched._is_open and (watched, watched._number) not in joined_transactions.get()
                ):
                    watched.observe()
        if (tables := written_tables.reach(watched._name, table)) is None:
            return send(self, query, vars)
        try:
            return _execute(self, query, vars)
        finally:
            # `with connection` begins a transaction even in autocommit mode.
            if watched._is_open or connection.get_transaction_status() != _IDLE:
                watched.finish_write(tables)
            else:
                record_table_commit(tables)

    return execute


def _wrap_ending(name: str) -> Any:
    method = getattr(_Connection, name)

    @functools.wraps(method)
    def end_transaction(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        try:
            return method(self, *args, **kwargs)
        finally:
            if (reference := watched_by_id.get(id(self))) and (watched := reference()):
                if watched._is_open or watched._wrote:
                    watched.observe()
                if name == "tpc_commit":
                    record_commit()

    return end_transaction


def watch(connection: Any) -> DbapiConnection:
    """Start watching a connection, unless it is watched, and return its state."""
    return find_watched(connection) or Psycopg2Connection(connection, connection)


def install() -> None:
    """Wrap the methods that send statements and end transactions."""
    sending = {name: _wrap_sending(name) for name in SENDING_METHODS}
    _replace_methods(_Cursor, sending | {"execute": _with_shortcut(sending["execute"])})
    _replace_methods(_Connection, {name: _wrap_ending(name) for name in _ENDING_METHODS})


def _replace_methods(owner: type, methods: dict[str, Any]) -> None:
    # Python refuses to assign to an extension type. The C API permits it if `PyType_Modified` then clears the
    # interpreter's caches. None of these methods has a slot in the type, and the wrappers keep them alive.
    (attributes,) = gc.get_referents(vars(owner))
    notify = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyType_Modified", ctypes.pythonapi))
    attributes.update(methods)
    notify(owner)

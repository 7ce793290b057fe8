"""Sees the statements of psycopg2's cursors.

An ORM's connections get a ``connection_factory`` whose cursors have the hooks. Only the base class of all
cursors covers other connections, so it is patched once one of them matters.
"""

from __future__ import annotations

import ctypes
import functools
import gc
from typing import Any, Final

import psycopg2.extensions
from psycopg2.sql import Composable

from pycluster.client.patterns.database import installation, statement_hooks
from pycluster.client.patterns.database.dbapi_hooks import SENDING_METHODS, DbapiConnection, watched_by_id
from pycluster.client.patterns.database.transactions import contained, joined_transactions, plain_reads
from pycluster.client.patterns.freshness.loads import process_loads
from pycluster.client.patterns.freshness.tracker import known_servers

SUBCLASSES_MAX: Final = 256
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
        return query.as_string(cursor) if isinstance(query, Composable) else query


def _is_standby(connection: Any) -> bool:
    return not connection.closed and connection.get_parameter_status("in_hot_standby") == "on"


@contained
def _note_unwatched(connection: Any) -> None:
    statement_hooks.note_unwatched(statement_hooks.without_orm("psycopg2"), _is_standby(connection))


def _wrap(name: str) -> Any:
    method = getattr(_Cursor, name)

    is_execute = name.startswith("execute")

    @functools.wraps(method)
    def send(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        reference = watched_by_id.get(id(connection := self.connection))
        if reference is None or (watched := reference()) is None:
            if process_loads:
                _note_unwatched(connection)
            return method(self, *args, **kwargs)
        sql = args[0] if is_execute and args and self.name is None and not connection.closed else None
        if type(sql) is str and sql in plain_reads and not process_loads and watched._name in known_servers:
            status = connection.get_transaction_status()
            if (
                status == _INTRANS and (watched, watched._number) in joined_transactions.get()
                if watched._is_open
                else status == _IDLE and connection.autocommit
            ):
                return method(self, *args, **kwargs)
        if (finish := watched.start_untracked(sql)) is None:
            return watched.send(self, name, method, (self, *args), kwargs)
        try:
            return method(self, *args, **kwargs)
        finally:
            finish()

    return send


_WRAPPERS: Final = {name: _wrap(name) for name in SENDING_METHODS}
_HookedCursor: Final = type("cursor", (_Cursor,), {"__slots__": (), **_WRAPPERS})


class _HookedConnection(_Connection):  # type: ignore[misc]
    def cursor(self, name: Any = None, cursor_factory: Any = None, *args: Any, **kwargs: Any) -> Any:
        factory = cursor_factory or self.cursor_factory or _Cursor
        factory = _HookedCursor if factory is _Cursor else _with_hooks(factory, _HookedCursor)
        return _Connection.cursor(self, name, factory, *args, **kwargs)


def _with_hooks(factory: Any, hooked: type) -> Any:
    try:
        return _subclass(factory, hooked)
    except Exception:  # the factory is a function, or a class that refuses subclasses
        _cover_all_connections()
        return factory


@functools.lru_cache(SUBCLASSES_MAX)
def _subclass(factory: type, hooked: type) -> type:
    """Return a subclass whose hooks come just before psycopg2's own methods."""
    if issubclass(factory, hooked):
        return factory
    return hooked if issubclass(hooked, factory) else type(factory.__name__, (factory, hooked), {})


def add_factory(options: dict[str, Any]) -> None:
    """Change the keyword arguments of ``psycopg2.connect``, so that the connection has the hooks."""
    factory = options.get("connection_factory") or _Connection
    options["connection_factory"] = _with_hooks(factory, _HookedConnection)


def watch(connection: Any) -> Psycopg2Connection | None:
    """Start watching a connection. Return None if its statements cannot be seen."""
    is_seen = isinstance(connection, _HookedConnection) or _cover_all_connections()
    return Psycopg2Connection(connection, connection) if is_seen else None


def _cover_all_connections() -> bool:
    return installation.require("psycopg2", "psycopg2_hooks.patch_base_class") is not None


def install() -> None:
    """Do nothing, because :func:`add_factory` needs no patch. Requiring it checks psycopg2's version."""


def install_for_loads() -> None:
    """Patch the base class once the application has a connection of its own, which may be to a standby."""
    connect = psycopg2._connect  # it also covers `from psycopg2 import connect`

    def connect_and_check(*args: Any, **kwargs: Any) -> Any:
        if not isinstance(connection := connect(*args, **kwargs), _HookedConnection):
            _cover_all_connections()
        return connection

    psycopg2._connect = connect_and_check
    kinds = set(map(type, gc.get_objects()))
    if any(issubclass(one, _Connection) and not issubclass(one, _HookedConnection) for one in kinds):
        _cover_all_connections()


def patch_base_class() -> None:
    """Put the hooks into the class that all cursors inherit from."""
    # Python refuses to assign to an extension type. The C API permits it if `PyType_Modified` then clears the
    # interpreter's caches. None of these methods has a slot in the type, and the wrappers keep them alive.
    (attributes,) = gc.get_referents(vars(_Cursor))
    notify = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyType_Modified", ctypes.pythonapi))
    attributes.update(_WRAPPERS)
    notify(_Cursor)

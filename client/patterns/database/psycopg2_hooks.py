"""Sees the statements of all psycopg2 cursors. Importing this module installs the hooks.

psycopg2 has no hook for statements, and its factories affect neither existing connections nor cursors with an
explicit ``cursor_factory``. Only the base class covers all of them, so this module wraps its methods.
"""

from __future__ import annotations

import ctypes
import functools
import gc
from typing import Any, Final

import psycopg2.extensions
from psycopg2.sql import Composable

from pycluster.client.patterns.database import statement_hooks
from pycluster.client.patterns.database.dbapi_hooks import SENDING_METHODS, DbapiConnection, find_watched
from pycluster.client.patterns.freshness.loads import process_loads

_Cursor: Final[Any] = psycopg2.extensions.cursor
_execute: Final = _Cursor.execute


class Psycopg2Connection(DbapiConnection):
    """The state of a psycopg2 connection that an ORM has opened."""

    def query_value(self, sql: str) -> Any:
        with self.connection.cursor(cursor_factory=_Cursor) as cursor:
            _execute(cursor, sql)
            return cursor.fetchone()[0] if cursor.description else None


def _text_and_parameters(cursor: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[Any, Any]:
    query = args[0] if args else kwargs.get("query")
    text = query.as_string(cursor) if isinstance(query, Composable) else query
    return text, args[1] if len(args) > 1 else kwargs.get("vars")


def _wrap(name: str) -> Any:
    method = getattr(_Cursor, name)

    @functools.wraps(method)
    def send(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        connection = self.connection
        if (watched := find_watched(connection)) is not None:
            with watched.call(self, name, _text_and_parameters(self, args, kwargs)):
                return method(self, *args, **kwargs)
        if process_loads and not connection.closed:
            is_standby = connection.get_parameter_status("in_hot_standby") == "on"
            statement_hooks.note_unwatched(statement_hooks.without_orm("psycopg2"), is_standby)
        return method(self, *args, **kwargs)

    return send


def _install() -> None:
    # Python refuses to assign to an extension type. The C API permits it if `PyType_Modified` then clears the
    # interpreter's caches. None of these methods has a slot in the type, and the wrappers keep them alive.
    (attributes,) = gc.get_referents(vars(_Cursor))
    notify = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyType_Modified", ctypes.pythonapi))
    attributes.update({name: _wrap(name) for name in SENDING_METHODS})
    notify(_Cursor)


_install()

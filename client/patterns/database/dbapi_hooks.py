"""Watches the connections of drivers other than psycopg 3, as far as an ORM passes statements to them."""

import contextlib
import functools
import weakref
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, Final

from pycluster.client.patterns.database import statement_hooks
from pycluster.client.patterns.database.statement_hooks import Statement
from pycluster.client.patterns.database.statement_tracking import CacheCall
from pycluster.client.patterns.database.statements import Effects
from pycluster.client.patterns.database.transactions import is_snapshot_level
from pycluster.client.patterns.database.watched_connection import WatchedConnection

_STATEMENTS: Final = {
    "callproc": (0, "procname", "CALL {}()"),
    "copy_expert": (0, "sql", "{}"),
    "copy_from": (1, "table", 'COPY "{}" FROM STDIN'),
    "copy_to": (1, "table", 'COPY "{}" TO STDOUT'),
}
"""For each method that builds its statement: the index and name of an argument, and the text around it."""
SENDING_METHODS: Final = frozenset({"execute", "executemany", *_STATEMENTS})

is_recorded: ContextVar[bool] = ContextVar("is_recorded", default=False)
"""Whether the caller is sending a statement that the driver's own hooks must ignore."""
watched_by_id: Final[dict[int, weakref.ref[DbapiConnection]]] = {}
"""The state for the ``id`` of a driver's connection, which that state keeps alive."""


def is_psycopg(connection: object) -> bool:
    """Return whether a driver's connection belongs to psycopg 3, without importing it."""
    return hasattr(connection, "pgconn")


def unwrap(connection: Any) -> Any:
    """Return the driver's connection behind the proxies of tracing agents."""
    while hasattr(connection, "__wrapped__"):
        connection = connection.__wrapped__
    return connection


def find_watched(driver: object) -> DbapiConnection | None:
    """Return the state of a driver's connection, if it is watched."""
    return None if (reference := watched_by_id.get(id(driver))) is None else reference()


def sent_text(
    method: str, args: tuple[Any, ...], kwargs: dict[str, Any], to_text: Callable[[object], object]
) -> object:
    """Return the statement that one of the ``SENDING_METHODS`` sends. ``to_text`` renders composed SQL."""
    index, keyword, template = _STATEMENTS.get(method, (0, "query", "{}"))
    text = to_text(args[index] if len(args) > index else kwargs.get(keyword))
    return text if template == "{}" else template.format(text)


@contextlib.contextmanager
def _recorded() -> Iterator[None]:
    token = is_recorded.set(True)
    try:
        yield
    finally:
        is_recorded.reset(token)


class DbapiConnection(WatchedConnection):
    """The state of a DB-API connection, such as one of asyncpg or pg8000.

    Args:
        connection: The DB-API connection.
        driver: The driver's own connection. It differs if SQLAlchemy adapts an async driver.
    """

    has_driver_hooks = False

    def __init__(self, connection: Any, driver: Any) -> None:
        self.connection, self._driver, self._is_asyncpg = connection, driver, hasattr(driver, "is_closed")
        super().__init__()
        watched_by_id[id(driver)] = weakref.ref(self, functools.partial(watched_by_id.pop, id(driver)))

    def is_closed(self) -> bool:
        return (
            bool(self._driver.is_closed()) if self._is_asyncpg else getattr(self._driver, "_sock", 0) is None
        )

    def in_transaction(self) -> bool:
        if self.is_closed():
            return False
        if self._is_asyncpg:
            return bool(self._driver.is_in_transaction())
        return bool(getattr(self._driver, "_in_transaction", True))

    def is_standby(self) -> bool:
        if self.is_closed():
            return False
        if self._is_asyncpg:
            return getattr(self._driver.get_settings(), "in_hot_standby", None) == "on"
        return dict(getattr(self._driver, "parameter_statuses", ())).get("in_hot_standby") == "on"

    def database_name(self) -> str | None:
        return getattr(getattr(self._driver, "_params", None), "database", self._name)  # asyncpg

    def can_query(self, effects: Effects | None = None) -> bool:
        # In a failed transaction, a probe would fail like a query, but ROLLBACK TO must succeed.
        return effects is None or bool(effects.reads or effects.table)

    def is_autocommit(self) -> bool:
        return bool(getattr(self.connection, "autocommit", False))

    def driver_uses_snapshot(self) -> bool | None:
        level = getattr(self.connection, "isolation_level", None)
        return None if level in (None, "autocommit") else is_snapshot_level(level)

    def query_value(self, sql: str) -> Any:
        with _recorded(), contextlib.closing(self.connection.cursor()) as cursor:
            cursor.execute(sql)
            return cursor.fetchone()[0] if cursor.description else None

    def statement_text(self, cursor: Any, query: object) -> object:
        """Return the text of a query that was passed to a cursor."""
        return query

    def send(
        self,
        cursor: Any,
        name: str,
        method: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> Any:
        """Call ``method`` in place of one of the ``SENDING_METHODS``. ``args`` starts with the cursor."""
        is_plain = len(args) > 1 and name not in _STATEMENTS and not _is_server_side(cursor)
        if is_plain and (finish := self.start_untracked(args[1])) is not None:
            token = is_recorded.set(True)
            try:
                return method(*args, **kwargs)
            finally:
                is_recorded.reset(token)
                finish()
        actions = statement_hooks.around(self, functools.partial(self._describe, cursor, name, args, kwargs))
        with statement_hooks.performing(actions, self.query_value, self._call_cache), _recorded():
            return method(*args, **kwargs)

    def _describe(self, cursor: Any, name: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Statement:
        sql = sent_text(name, args[1:], kwargs, functools.partial(self.statement_text, cursor))
        if name in _STATEMENTS:
            return Statement(sql, None, Effects(reads=name == "copy_to", writes=name != "copy_to"))
        return Statement(sql, args[2] if len(args) > 2 else kwargs.get("vars"), None, _is_server_side(cursor))

    def _call_cache(self, call: CacheCall) -> Any:
        if not self._is_asyncpg:
            return call.runner.run(call.steps)
        from sqlalchemy.util import await_only

        return await_only(call.runner.run_async(call.steps))


def _is_server_side(cursor: Any) -> bool:
    return bool(getattr(cursor, "name", None) or getattr(cursor, "server_side", False))


class WatchedCursor:
    """A proxy that records the statements of a cursor whose driver has no hooks that do so."""

    def __init__(self, cursor: Any, watched: DbapiConnection) -> None:
        vars(self).update(_cursor=cursor, _watched=watched)

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._cursor, name)
        if name not in SENDING_METHODS:
            return found

        def send(_cursor: Any, /, *args: Any, **kwargs: Any) -> Any:
            return found(*args, **kwargs)

        return lambda *args, **kwargs: self._watched.send(self._cursor, name, send, (None, *args), kwargs)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._cursor, name, value)

    def __iter__(self) -> Iterator[Any]:
        rows: Iterator[Any] = iter(self._cursor)
        return rows

    def __enter__(self) -> WatchedCursor:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._cursor.close()

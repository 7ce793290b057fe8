"""Watches the connections of drivers other than psycopg 3, as far as an ORM passes statements to them."""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Iterator
from typing import Any, Final

from pycluster.client.patterns.database import statement_hooks
from pycluster.client.patterns.database.statement_tracking import CacheCall, track
from pycluster.client.patterns.database.statements import Effects, classify
from pycluster.client.patterns.database.transactions import (
    WatchedConnection,
    is_snapshot_level,
)

_PSYCOPG2_SNAPSHOT_LEVELS: Final = (2, 3)
_PSYCOPG2_BUSY: Final = (1, 2, 3)
_WRITING_METHODS: Final = frozenset({"callproc", "copy_expert", "copy_from"})
_SENDING_METHODS: Final = _WRITING_METHODS | {"execute", "executemany"}
_ATTRIBUTE: Final = "_pycluster_watched"


def is_psycopg(connection: object) -> bool:
    """Return whether a driver's connection belongs to psycopg 3, without importing it."""
    return hasattr(connection, "pgconn")


class DbapiConnection(WatchedConnection):
    """The state of a psycopg2, asyncpg or pg8000 connection.

    Args:
        connection: The DB-API connection.
        driver: The driver's own connection. It differs if SQLAlchemy adapts an async driver.
    """

    def __init__(self, connection: Any, driver: Any) -> None:
        self.connection, self._driver = connection, driver
        self._is_psycopg2, self._is_asyncpg = hasattr(driver, "closed"), hasattr(driver, "is_closed")
        super().__init__()

    def is_closed(self) -> bool:
        if self._is_asyncpg:
            return bool(self._driver.is_closed())
        return bool(self._driver.closed) if self._is_psycopg2 else getattr(self._driver, "_sock", 0) is None

    def in_transaction(self) -> bool:
        if self.is_closed():
            return False
        if self._is_asyncpg:
            return bool(self._driver.is_in_transaction())
        if self._is_psycopg2:
            return self._driver.info.transaction_status in _PSYCOPG2_BUSY
        return bool(getattr(self._driver, "_in_transaction", True))

    def is_standby(self) -> bool:
        if self.is_closed():
            return False
        if self._is_asyncpg:
            return getattr(self._driver.get_settings(), "in_hot_standby", None) == "on"
        if self._is_psycopg2:
            return bool(self._driver.get_parameter_status("in_hot_standby") == "on")
        return dict(getattr(self._driver, "parameter_statuses", ())).get("in_hot_standby") == "on"

    def database_name(self) -> str | None:
        if self._is_psycopg2 and not self.is_closed():
            return str(self._driver.info.dbname)
        return getattr(getattr(self._driver, "_params", None), "database", None)  # asyncpg

    def is_autocommit(self) -> bool:
        return bool(getattr(self.connection, "autocommit", False))

    def driver_uses_snapshot(self) -> bool | None:
        level = getattr(self.connection, "isolation_level", None)
        if isinstance(level, int):
            return level in _PSYCOPG2_SNAPSHOT_LEVELS
        return None if level in (None, "autocommit") else is_snapshot_level(level)

    def query_value(self, sql: str) -> Any:
        """Return the single value, if any, of a statement that the hooks do not see."""
        with contextlib.closing(self.connection.cursor()) as cursor:
            cursor.execute(sql)
            return cursor.fetchone()[0] if cursor.description else None

    @contextlib.contextmanager
    def statement(self, effects: Effects, cursor: Any, sql: object, parameters: object) -> Iterator[None]:
        """Record the statement that the block sends through ``cursor``."""
        self.observe()
        # In a failed transaction, a probe would fail like a query, but ROLLBACK TO must succeed.
        while (effects.reads or effects.table) and (probe := self.next_probe(effects)):
            self.learn(probe, self.query_value(probe), effects.table)
        tracking: contextlib.AbstractContextManager[None] = contextlib.nullcontext()
        if statement_hooks.is_tracked():
            actions = track(self, sql, parameters, can_query=True)
            tracking = statement_hooks.performing(actions, self.query_value, self._call_cache)
        with tracking:
            self.start(effects)
            if getattr(cursor, "name", None) or getattr(cursor, "server_side", False):
                self.open_cursor(effects)
            try:
                yield
                for sql, learn in self.checks(effects):
                    learn(self.query_value(sql))
            finally:
                self.finish(effects)

    def _call_cache(self, call: CacheCall) -> Any:
        if not self._is_asyncpg:
            return call.runner.run(call.steps)
        from sqlalchemy.util import await_only

        return await_only(call.runner.run_async(call.steps))


def prepare_cursors(connection: Any) -> None:
    """Make a psycopg2 connection create cursors that :func:`watch_cursor` need not wrap.

    Helpers such as ``execute_values`` and ``as_string`` reject a proxy.
    """
    factory = getattr(connection, "cursor_factory", False)
    if factory is None and "psycopg2.extensions" in sys.modules:
        factory = sys.modules["psycopg2.extensions"].cursor
    if isinstance(factory, type) and not hasattr(factory, _ATTRIBUTE):
        connection.cursor_factory = _watched_class(factory)


def watch_cursor(cursor: Any, watched: DbapiConnection) -> Any:
    """Return the cursor, or a proxy for it, such that its statements are recorded."""
    if not hasattr(type(cursor), _ATTRIBUTE):
        return WatchedCursor(cursor, watched)
    setattr(cursor, _ATTRIBUTE, watched)
    return cursor


@functools.lru_cache(maxsize=64)
def _watched_class(base: type) -> type:
    def wrap(name: str) -> Any:
        def send(self: Any, *args: Any, **kwargs: Any) -> Any:
            watched = getattr(self, _ATTRIBUTE)
            with _statement(watched, self, name, args) if watched else contextlib.nullcontext():
                return getattr(base, name)(self, *args, **kwargs)

        return send

    return type(base.__name__, (base,), {_ATTRIBUTE: None} | {name: wrap(name) for name in _SENDING_METHODS})


def _statement(
    watched: DbapiConnection, cursor: Any, method: str, args: tuple[Any, ...]
) -> contextlib.AbstractContextManager[None]:
    if method in _WRITING_METHODS or not args:
        return watched.statement(Effects(writes=True), cursor, None, None)
    return watched.statement(classify(args[0]), cursor, args[0], args[1] if len(args) > 1 else None)


class WatchedCursor:
    """A proxy that records the statements of a cursor whose class cannot be replaced."""

    def __init__(self, cursor: Any, watched: DbapiConnection) -> None:
        vars(self).update(_cursor=cursor, _watched=watched)

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._cursor, name)
        if name not in _SENDING_METHODS:
            return found

        def send(*args: Any, **kwargs: Any) -> Any:
            with _statement(self._watched, self._cursor, name, args):
                return found(*args, **kwargs)

        return send

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._cursor, name, value)

    def __iter__(self) -> Iterator[Any]:
        rows: Iterator[Any] = iter(self._cursor)
        return rows

    def __enter__(self) -> WatchedCursor:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._cursor.close()

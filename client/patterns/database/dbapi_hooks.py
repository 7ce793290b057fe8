"""Watches the connections of drivers other than psycopg 3, as far as an ORM passes statements to them."""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any, Final

from pycluster.client.patterns.database import statement_hooks
from pycluster.client.patterns.database.statement_tracking import CacheCall, track
from pycluster.client.patterns.database.statements import Effects, classify, is_query
from pycluster.client.patterns.database.transactions import (
    WatchedConnection,
    is_snapshot_level,
)

_PSYCOPG2_SNAPSHOT_LEVELS: Final = (2, 3)
_PSYCOPG2_BUSY: Final = (1, 2, 3)
_STATEMENTS: Final = {"callproc": "CALL", "copy_expert": "COPY", "copy_from": "COPY", "copy_to": "COPY"}
SENDING_METHODS: Final = frozenset({"execute", "executemany", *_STATEMENTS})

is_recorded: ContextVar[bool] = ContextVar("is_recorded", default=False)
"""Whether the caller is sending a statement that the driver's own hooks must ignore."""
_watched: weakref.WeakValueDictionary[int, DbapiConnection] = weakref.WeakValueDictionary()


def is_psycopg(connection: object) -> bool:
    """Return whether a driver's connection belongs to psycopg 3, without importing it."""
    return hasattr(connection, "pgconn")


def find_watched(driver: object) -> DbapiConnection | None:
    """Return the state of a driver's connection, if it is watched."""
    watched = _watched.get(_address(driver))
    return None if watched is None or watched.is_closed() else watched


def _address(driver: object) -> int:
    # A tracing library can give the ORM a proxy of psycopg2's connection, whose `id` differs.
    return getattr(driver, "pgconn_ptr", None) or id(driver)


@contextlib.contextmanager
def _recorded() -> Iterator[None]:
    token = is_recorded.set(True)
    try:
        yield
    finally:
        is_recorded.reset(token)


class DbapiConnection(WatchedConnection):
    """The state of a psycopg2, asyncpg or pg8000 connection.

    Args:
        connection: The DB-API connection.
        driver: The driver's own connection. It differs if SQLAlchemy adapts an async driver.

    Attributes:
        has_driver_hooks: Whether the driver's hooks record all statements, so that the ORM's must not.
    """

    def __init__(self, connection: Any, driver: Any) -> None:
        self.connection, self._driver = connection, driver
        self._is_psycopg2, self._is_asyncpg = hasattr(driver, "closed"), hasattr(driver, "is_closed")
        self.has_driver_hooks = hasattr(driver, "pgconn_ptr")
        self._queried_name: str | None = None
        _watched[_address(driver)] = self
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
        return getattr(getattr(self._driver, "_params", None), "database", self._queried_name)  # asyncpg

    def is_autocommit(self) -> bool:
        return bool(getattr(self.connection, "autocommit", False))

    def driver_uses_snapshot(self) -> bool | None:
        level = getattr(self.connection, "isolation_level", None)
        if isinstance(level, int):
            return level in _PSYCOPG2_SNAPSHOT_LEVELS
        return None if level in (None, "autocommit") else is_snapshot_level(level)

    def query_value(self, sql: str) -> Any:
        """Return the single value, if any, of a statement that the hooks do not see."""
        with _recorded(), contextlib.closing(self.connection.cursor()) as cursor:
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
            if is_query(effects) and self.database_name() is None:
                self._queried_name = self.query_value("SELECT pg_catalog.current_database()")
            actions = track(self, sql, parameters, can_query=True)
            tracking = statement_hooks.performing(actions, self.query_value, self._call_cache)
        with tracking:
            self.start(effects)
            if getattr(cursor, "name", None) or getattr(cursor, "server_side", False):
                self.open_cursor(effects)
            try:
                with _recorded():
                    yield
                for sql, learn in self.checks(effects):
                    learn(self.query_value(sql))
            finally:
                self.finish(effects)

    def call(
        self, cursor: Any, method: str, args: tuple[Any, ...]
    ) -> contextlib.AbstractContextManager[None]:
        """Like :meth:`statement`, for a call of one of a cursor's ``SENDING_METHODS``."""
        if method in _STATEMENTS:
            effects = Effects(reads=method == "copy_to", writes=method != "copy_to")
            return self.statement(effects, cursor, _STATEMENTS[method], None)
        if not args:
            return self.statement(Effects(writes=True), cursor, None, None)
        return self.statement(classify(args[0]), cursor, args[0], args[1] if len(args) > 1 else None)

    def _call_cache(self, call: CacheCall) -> Any:
        if not self._is_asyncpg:
            return call.runner.run(call.steps)
        from sqlalchemy.util import await_only

        return await_only(call.runner.run_async(call.steps))


class WatchedCursor:
    """A proxy that records the statements of a cursor whose driver has no hooks that do so."""

    def __init__(self, cursor: Any, watched: DbapiConnection) -> None:
        vars(self).update(_cursor=cursor, _watched=watched)

    def __getattr__(self, name: str) -> Any:
        found = getattr(self._cursor, name)
        if name not in SENDING_METHODS:
            return found

        def send(*args: Any, **kwargs: Any) -> Any:
            with self._watched.call(self._cursor, name, args):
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

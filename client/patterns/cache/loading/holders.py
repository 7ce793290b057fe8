"""Detects whether a caller may hold a database connection or lock. It needs no ``Database``.

If an imported driver does not expose its connections, every caller is assumed to hold one.
"""

import asyncio
import contextlib
import functools
import sys
import weakref
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, Final

DRIVERS: Final = (
    *("psycopg", "psycopg2", "asyncpg", "pg8000", "aiopg"),
    *("psycopg_pool", "psycopg2.pool", "asyncpg.pool"),  # these can be in use in addition to an ORM's pool
    *("MySQLdb", "pymysql", "mysql", "mariadb", "aiomysql", "asyncmy"),
    *("oracledb", "cx_Oracle", "pyodbc", "pymssql", "aiosqlite"),
)

transaction_checks: set[Callable[[], bool]] = set()
"""Functions that return whether the caller is in a transaction of a watched connection."""

_own_loader: ContextVar[object] = ContextVar("_own_loader", default=None)
_running_loaders: set[object] = set()
_checkouts: dict[weakref.ref[Any], object] = {}
"""The connections that are checked out of SQLAlchemy's pools, each with the loader that took it, or None."""
_sqlalchemy_drivers: set[str] = set()


def may_hold_connection(*, ignores_autocommit: bool = False) -> bool:
    """Return whether the calling thread or task may hold a connection, and with it database locks."""
    if any(check() for check in transaction_checks.copy()):
        return True
    # A session can move between threads and tasks unnoticed, so any checkout may be the caller's.
    own = _own_loader.get()
    if any(loader is own or loader not in _running_loaders for loader in _checkouts.copy().values()):
        return True
    known_drivers = set(_sqlalchemy_drivers)
    for wrapper in _django_connections():
        # Async code uses the connections of another thread.
        is_held = wrapper.connection is not None and not (ignores_autocommit and wrapper.autocommit)
        if is_held or asyncio._get_running_loop() is not None:
            return True
        known_drivers.add(_package(getattr(getattr(wrapper, "Database", None), "__name__", "")))
        if getattr(wrapper, "_connection_pools", None):
            known_drivers.add("psycopg_pool")
    return any(sys.modules.get(name) and name not in known_drivers for name in DRIVERS)


def can_abort_transaction(error: BaseException) -> bool:
    """Return whether an exception stems from a driver's error, or from a timeout that can cancel a query."""
    chain = [error]
    for one in chain:
        if any(
            _package(kind.__module__) in DRIVERS or "Timeout" in kind.__name__ for kind in type(one).__mro__
        ):
            return True
        members = one.exceptions if isinstance(one, BaseExceptionGroup) else ()
        causes = one.__cause__, one.__context__, *members
        chain += [cause for cause in causes if cause is not None and cause not in chain]
    return False


@contextlib.contextmanager
def running_loader() -> Iterator[None]:
    """Run a loader, and attribute the connections that it checks out to that loader until it returns."""
    outer, loader = _own_loader.get(), object()
    if outer in _running_loaders:
        yield
        return
    _own_loader.set(loader)
    _running_loaders.add(loader)
    try:
        yield
    finally:
        _running_loaders.discard(loader)
        _own_loader.set(outer)


def watch_pools() -> None:
    """Start tracking SQLAlchemy's checkouts, if the application has imported it."""
    if hasattr(sys.modules.get("sqlalchemy"), "Pool"):
        _listen_to_pools()


@functools.cache
def _listen_to_pools() -> None:
    from sqlalchemy import Pool, event

    def forget(reference: weakref.ref[Any]) -> None:
        _checkouts.pop(reference, None)

    def on_checkout(_connection: Any, record: Any, _proxy: Any) -> None:
        _sqlalchemy_drivers.add(_package(type(record.driver_connection).__module__))
        _checkouts[weakref.ref(record, forget)] = _own_loader.get()

    def on_return(_connection: Any, record: Any) -> None:
        if record is not None:
            _checkouts.pop(weakref.ref(record), None)

    event.listen(Pool, "checkout", on_checkout)
    event.listen(Pool, "checkin", on_return)
    event.listen(Pool, "detach", on_return)


def _django_connections() -> list[Any]:
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    if connections is None or not sys.modules["django.conf"].settings.configured:
        return []
    return [one for one in connections.all() if one.settings_dict["ENGINE"] != "django.db.backends.dummy"]


def _package(module: str) -> str:
    return module.partition(".")[0]

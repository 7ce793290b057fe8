"""Watches Django's PostgreSQL connections in all threads. Importing this module installs the hooks.

``execute_wrapper`` applies to one thread's connection and misses COPY, ``callproc`` and commits, so this
module wraps methods of the base class of all connections.
"""

from __future__ import annotations

import functools
import sys
import weakref
from typing import Any, Final

from django.core.exceptions import EmptyResultSet
from django.db.backends.base.base import BaseDatabaseWrapper
from django.db.models.sql.compiler import SQLCompiler
from django.utils.connection import ConnectionProxy

from pycluster.client.patterns.database import (
    django_queries,
    drivers,
    equalities,
    statement_hooks,
    transactions,
)
from pycluster.client.patterns.database.dbapi_hooks import DbapiConnection, WatchedCursor, is_psycopg
from pycluster.client.patterns.database.transactions import CURRENT, SNAPSHOT, WatchedConnection
from pycluster.client.patterns.freshness.recording import recordings
from pycluster.client.patterns.freshness.tracker import TransactionState

_ATTRIBUTE: Final = "_pycluster_watched"


def is_connection(candidate: object) -> bool:
    """Return whether ``candidate`` is ``django.db.connection`` or an item of ``connections``."""
    return isinstance(candidate, (BaseDatabaseWrapper, ConnectionProxy)) and hasattr(candidate, "vendor")


def has_uncommitted_writes(wrapper: Any) -> bool:
    """Query the server if a transaction is open. The transaction of a ``TestCase`` does not count."""
    if wrapper.atomic_blocks and getattr(wrapper.atomic_blocks[-1], "_from_testcase", False):
        return False
    if (watched := _watch(wrapper)) is None or not watched.in_transaction():
        return False
    return bool(wrapper.needs_rollback or _query_value(wrapper, watched, transactions.HAS_WRITTEN_SQL))


def _watch(wrapper: Any) -> WatchedConnection | None:
    connection = wrapper.connection
    if connection is None or wrapper.vendor != "postgresql":
        return None
    if is_psycopg(connection):  # it stores its own state, which outlives the wrapper if Django has a pool
        return drivers.watch(connection, connection)
    watched: WatchedConnection | None = getattr(wrapper, _ATTRIBUTE, None)
    if not isinstance(watched, DbapiConnection) or watched.connection is not connection:
        setattr(wrapper, _ATTRIBUTE, watched := drivers.watch(connection, connection))
    return watched


def _query_value(wrapper: Any, watched: WatchedConnection, sql: str) -> Any:
    with wrapper.wrap_database_errors:
        if isinstance(watched, DbapiConnection):
            return watched.query_value(sql)
        from pycluster.client.patterns.database import psycopg_hooks

        return psycopg_hooks.query_value(wrapper.connection, sql)


def _report_block(reference: weakref.ref[Any], watched: WatchedConnection) -> TransactionState | None:
    """Report on an ``atomic`` block, whose transaction the driver begins only with the first statement."""
    if (wrapper := reference()) is None or wrapper.autocommit or watched.is_closed():
        return None
    return watched.report() or (SNAPSHOT if watched.uses_snapshot() else CURRENT)


def _detect_tests(wrapper: Any) -> None:
    """Record a database that is used after ``setup_test_environment``, which pytest-django also calls."""
    state = getattr(sys.modules.get("django.test.utils"), "_TestState", None)
    if hasattr(state, "saved_data"):
        transactions.test_databases[wrapper.alias] = str(wrapper.settings_dict["NAME"])


def _find_conditions(compiler: Any) -> equalities.Conditions:
    return equalities.Conditions(django_queries.selections(compiler), django_queries.texts(compiler))


def _wrap_compiler() -> None:
    as_sql = SQLCompiler.as_sql

    @functools.wraps(as_sql)
    def compile_and_announce(self: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            sql, parameters = compiled = as_sql(self, *args, **kwargs)
        except EmptyResultSet:
            for recording in recordings():
                recording.has_skipped_query = True
            raise
        if recordings():
            equalities.announce(sql, parameters, functools.partial(_find_conditions, self))
        return compiled

    SQLCompiler.as_sql = compile_and_announce


def _install() -> None:
    _wrap_compiler()
    base = BaseDatabaseWrapper
    base.connect = statement_hooks.untracked(base.connect)
    prepare_cursor, set_autocommit = base._prepare_cursor, base.set_autocommit

    @functools.wraps(prepare_cursor)
    def prepare_watched_cursor(self: Any, cursor: Any) -> Any:
        _detect_tests(self)
        if (watched := _watch(self)) is None:
            statement_hooks.note_unwatched(f"a {self.vendor} database")
        elif isinstance(watched, DbapiConnection) and not watched.has_driver_hooks:
            cursor = WatchedCursor(cursor, watched)
        return prepare_cursor(self, cursor)

    @functools.wraps(set_autocommit)
    def set_watched_autocommit(self: Any, autocommit: bool, *args: Any, **kwargs: Any) -> None:
        _detect_tests(self)
        if not autocommit and not self.in_atomic_block:
            self.close_if_health_check_failed()
            self.ensure_connection()
            watched = _watch(self)
            is_idle = watched is not None and watched.is_autocommit() and not watched.in_transaction()
            if watched is not None and is_idle and (probe := watched.default_probe()):
                watched.learn(probe, _query_value(self, watched, probe))
        set_autocommit(self, autocommit, *args, **kwargs)  # also called for each new connection
        if (watched := _watch(self)) is not None and not autocommit:
            transactions.join(watched, functools.partial(_report_block, weakref.ref(self), watched))

    def observing(method: Any) -> Any:
        @functools.wraps(method)
        def end_transaction(self: Any) -> Any:
            watched = _watch(self)
            try:
                return method(self)
            finally:
                if watched is not None:
                    watched.observe()

        return end_transaction

    base._prepare_cursor, base.set_autocommit = prepare_watched_cursor, set_watched_autocommit
    base.commit, base.rollback = observing(base.commit), observing(base.rollback)
    classes = [base]
    for known in classes:
        classes += known.__subclasses__()
    for wrapper in transactions.instances_of(*classes) if len(classes) > 1 else ():
        if getattr(wrapper, "connection", None) is not None:
            _detect_tests(wrapper)
        if hasattr(wrapper, "connection") and (existing := _watch(wrapper)) is not None:
            existing.adopt()
            transactions.record_commit()


_install()

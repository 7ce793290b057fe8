"""Watches Django's PostgreSQL connections in all threads.

``execute_wrapper`` applies to one thread's connection and misses COPY, ``callproc`` and commits, so this
module wraps methods of the base class of all connections.
"""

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
from pycluster.client.patterns.database.dbapi_hooks import DbapiConnection, WatchedCursor
from pycluster.client.patterns.database.transactions import CURRENT, SNAPSHOT, contained, hook_failed
from pycluster.client.patterns.database.watched_connection import HAS_WRITTEN_SQL, WatchedConnection
from pycluster.client.patterns.freshness.loads import process_loads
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
    return bool(wrapper.needs_rollback or _query_value(wrapper, watched, HAS_WRITTEN_SQL))


def _watch(wrapper: Any) -> WatchedConnection | None:
    if (connection := wrapper.connection) is None or wrapper.vendor != "postgresql":
        return None
    # psycopg's connection stores its own state, which outlives the wrapper if Django has a pool.
    watched: WatchedConnection | None = getattr(connection, _ATTRIBUTE, None)
    if watched is None:
        known, watched = getattr(wrapper, _ATTRIBUTE, (None, None))
        if known is not connection:
            watched = drivers.watch(connection, connection)
            if isinstance(watched, DbapiConnection):
                setattr(wrapper, _ATTRIBUTE, (connection, watched))
    if watched is not None and watched.has_driver_hooks:
        wrapper._pycluster_hooked = connection
    return watched


def _query_value(wrapper: Any, watched: WatchedConnection, sql: str) -> Any:
    with wrapper.wrap_database_errors:
        return watched.query_value(sql)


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


def install_for_recordings() -> None:
    """Pass the filters of queries to the hooks that see their statements."""
    as_sql = SQLCompiler.as_sql

    @functools.wraps(as_sql)
    def compile_and_announce(self: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            sql, parameters = compiled = as_sql(self, *args, **kwargs)
        except EmptyResultSet:
            for recording in recordings():
                recording.has_skipped_query = True
            raise
        if process_loads and recordings():
            equalities.announce(sql, parameters, functools.partial(_find_conditions, self))
        return compiled

    SQLCompiler.as_sql = compile_and_announce


def install_for_loads() -> None:
    """Exclude the queries that set up a connection from the loader that opens it."""
    BaseDatabaseWrapper.connect = statement_hooks.untracked(BaseDatabaseWrapper.connect)


@contained
def _before_transaction(wrapper: Any) -> WatchedConnection | None:
    """Return the connection's state if its default isolation level is unknown and can be queried."""
    if (watched := _watch(wrapper)) is None or not watched.default_probe():
        return None
    return watched if watched.is_autocommit() and not watched.in_transaction() else None


def _after_autocommit(wrapper: Any, autocommit: bool) -> None:
    try:
        if "django.test.utils" in sys.modules:
            _detect_tests(wrapper)
        if autocommit and wrapper.connection is wrapper._pycluster_hooked:
            return
        if (watched := _watch(wrapper)) is not None and not autocommit:
            transactions.join(watched, functools.partial(_report_block, weakref.ref(wrapper), watched))
    except Exception:
        hook_failed()


def install() -> None:
    """Wrap the methods that open cursors, and that begin and end transactions."""
    base = BaseDatabaseWrapper
    prepare_cursor, set_autocommit = base._prepare_cursor, base.set_autocommit
    base._pycluster_hooked = False  # the wrapper's last connection that its driver's hooks watch
    watch = contained(_watch)

    @functools.wraps(prepare_cursor)
    def prepare_watched_cursor(self: Any, cursor: Any) -> Any:
        try:
            if "django.test.utils" in sys.modules:
                _detect_tests(self)
            if self.connection is self._pycluster_hooked:
                pass
            elif (watched := _watch(self)) is None:
                statement_hooks.note_unwatched(f"a {self.vendor} database")
            elif not watched.has_driver_hooks:
                cursor = WatchedCursor(cursor, watched)  # type: ignore[arg-type]
        except Exception:
            hook_failed()
        return prepare_cursor(self, cursor)

    @functools.wraps(set_autocommit)
    def set_watched_autocommit(self: Any, autocommit: bool, *args: Any, **kwargs: Any) -> None:
        if not autocommit and not self.in_atomic_block:
            self.close_if_health_check_failed()
            if self.connection is None:
                self.ensure_connection()
            if (watched := _before_transaction(self)) is not None and (probe := watched.default_probe()):
                with watched.containing():
                    watched.learn(probe, _query_value(self, watched, probe))
        set_autocommit(self, autocommit, *args, **kwargs)  # also called for each new connection
        _after_autocommit(self, autocommit)

    def observing(method: Any) -> Any:
        @functools.wraps(method)
        def end_transaction(self: Any) -> Any:
            watched = None if self.connection is self._pycluster_hooked else watch(self)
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

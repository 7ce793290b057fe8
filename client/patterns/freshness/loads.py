"""The running loads of values with dependencies, whose results the database hooks can reject."""

import sys
import threading
import time
from collections.abc import Hashable, Iterable, Sequence
from contextvars import ContextVar
from typing import Any, Final, Self

from pycluster.client.key_names import describe_key
from pycluster.client.patterns.freshness.rows import Dependency
from pycluster.client.patterns.freshness.subscription import Subscription
from pycluster.client.patterns.freshness.tracker import FreshnessTracker

_PLUMBING: Final = tuple(
    f"{name}."
    for name in (
        *("pycluster.client", "django.db", "django.core.cache", "django.utils", "asgiref", "sqlalchemy"),
        *("psycopg", "psycopg2", "psycopg_pool", "asyncpg", "pg8000", "anyio", "trio", "gevent", "billiard"),
        *("ddtrace", "newrelic", "elasticapm", "sentry_sdk", "opentelemetry", "wrapt"),
        *sys.stdlib_module_names,
    )
)
"""The packages that only forward a query or a cached call."""

running_loads: ContextVar[tuple[Load, ...]] = ContextVar("running_loads", default=())
"""The caller's loads, outermost first. Tasks that a loader starts inherit them."""
process_loads: Final[set[Load]] = set()
"""The running loads of all threads and tasks. If it is empty, a hit skips the checks for enclosing loads."""
_declared_by_thread: Final[dict[int, set[Load]]] = {}
"""The running loads that have declared rows, by the thread that has started them."""

THREAD_ATTRIBUTE: Final = "_pycluster_loads"
"""The name of the thread attribute that holds the loads which started the thread or its current job."""
spawning_loads: ContextVar[Sequence[Load]] = ContextVar("spawning_loads", default=())
"""The loads that have spawned the calling greenlet."""


class Load:
    """One run of a loader, which takes place inside the ``with`` block.

    Args:
        names: The table names whose meaning the hooks must determine.
        name: The loader's name, for warnings.
        declared: The dependencies to compare the loader's statements with, if any.
        key: The full key of the value.

    Attributes:
        arguments: The arguments that the key identifies.
        schema: The schema that the call has declared, or "".
        has_fixed_dates: Whether the call has declared that its dates do not come from the clock.
        trackers: The databases whose tables the stored value will depend on.
        translated_schemas: The schemas that SQLAlchemy's ``schema_translate_map`` has put into queries.
        started_ns: The start, on the monotonic clock.
        problem: Why the result may differ from the committed state at the start, or "".
        line: The :func:`calling_line` that has caused the problem, or "".
        thread_id: The thread that has started the load.
        databases: The names of the databases that the loader has used through watched connections.
        standbys: For each connection to a standby that the loader has used, the server's identity or "".
        primaries: The identities of the other servers on which it has used a database with a followed name.
        has_unknown_standby: Whether the loader has used a standby through an unwatched connection.
        writing: The transactions that may have had uncommitted writes while the loader used them. They may
            have been rolled back since, which no follower sees.
        fresh_objects: The ORM objects that were read from the database during the load.
        tables: For each of the names, the full names of the tables that it means on the loader's connections.
        search_paths: Identifies each search path that the loader has used, and whether ``tables`` covers it.
    """

    def __init__(
        self, names: Iterable[str] = (), name: str = "", declared: Sequence[Dependency] = (), key: str = ""
    ) -> None:
        self.name, self.declared, self.key = name, declared, key
        self.arguments: Sequence[object] = ()
        self.schema, self.has_fixed_dates = "", False
        self.trackers = {one.tracker for one in declared}
        self.translated_schemas: set[str] = set()
        self.tables: dict[str, set[str]] = {name: set() for name in names}
        self.search_paths: dict[Hashable, bool] = {}
        self.started_ns, self.problem = time.monotonic_ns(), ""
        self.line, self.thread_id = "", threading.get_ident()
        self.standbys: dict[Hashable, str] = {}
        self.primaries: set[str] = set()
        self.has_unknown_standby = False
        self.databases: set[str] = set()
        self.writing: set[Hashable] = set()
        self.fresh_objects: set[Hashable] = set()

    def __enter__(self) -> Self:
        self._outer = running_loads.get()
        running_loads.set((*self._outer, self))
        process_loads.add(self)
        if self.declared:
            _declared_by_thread.setdefault(self.thread_id, set()).add(self)
        return self

    def __exit__(self, *exc_info: object) -> None:
        running_loads.set(self._outer)
        process_loads.discard(self)
        if self.declared and (loads := _declared_by_thread.get(self.thread_id)) is not None:
            loads.discard(self)
            if not loads:
                _declared_by_thread.pop(self.thread_id, None)
        if self.writing and not self.problem:
            self.problem = "its loader has used a transaction that may have written, or left a cursor open"
        elif not all(self.search_paths.values()) and not self.problem:
            self.problem = (
                "its loader has run a query in a pipeline or has not completed it, so the schemas of its "
                "tables are unknown; pass SCHEMA.TABLE to rows()"
            )
        self.writing.clear()
        self.fresh_objects.clear()
        self.search_paths.clear()

    def reject(self, problem: str) -> None:
        """Prevent the result from being stored. Only the first problem is logged."""
        if not self.problem:
            self.problem, self.line = problem, calling_line() if self in process_loads else ""

    def warn(self, tracker: FreshnessTracker) -> None:
        """Log why the result is not stored."""
        tracker.warn_once(
            f"not caching the result of {self.name}, because {self.problem}",
            f" (key {describe_key(self.key)}{self.line})",
        )

    @property
    def unqualified_names(self) -> list[str]:
        """The names whose meaning depends on the search path."""
        return [name for name in self.tables if "." not in name]

    def add_table(self, name: str, table: str) -> None:
        """Record that ``name`` has meant this table."""
        if name in self.tables:
            self.tables[name].add(table)

    def check_sources(self, sources: Sequence[tuple[FreshnessTracker, Subscription]]) -> None:
        """Set :attr:`problem` if the loader has read from a server or a database that is not followed."""
        if sources and "" in self.standbys.values():
            self.problem = "its loader has used a standby in a pipeline, or has not completed a query there"
        elif any(not self._reads_listed_servers(one) for _, one in sources):
            self.problem = "its loader has read from a standby; list it with `pycluster follow --replica`"
        self.problem = self.database_problem(sources) or self.problem

    def database_problem(self, sources: Sequence[tuple[FreshnessTracker, Subscription]]) -> str:
        """Return a problem if the loader has used only databases that are not followed, or else ""."""
        # A connection pooler can give a database another name.
        followed = {name for _, one in sources for name in (one.dbname, one.database.name)}
        if sources and self.databases and followed.isdisjoint(self.databases):
            return (
                f"its loader has read from the database {min(self.databases)}, which is not the followed "
                "one; if that is a pooler's alias, use it in `Database` and `pycluster follow --name`"
            )
        if sources and not all(any(one.follows(server) for one, _ in sources) for server in self.primaries):
            return "its loader has read from a PostgreSQL server that the follower is not connected to"
        return ""

    def _reads_listed_servers(self, subscription: Subscription) -> bool:
        if self.has_unknown_standby and not subscription.replicas:
            return False
        return all(server in subscription.replicas for server in self.standbys.values())


def calling_line() -> str:
    """Return `` at FILE:LINE`` for the code that has sent the current query or cached call, or else ""."""
    frame: Any = sys._getframe()
    # SQLAlchemy runs an async session's statements in a greenlet, whose stack lacks the caller.
    greenlet = getattr(sys.modules.get("greenlet"), "getcurrent", lambda: None)()
    while frame is not None:
        if not f"{frame.f_globals.get('__name__')}.".startswith(_PLUMBING):
            return f" at {frame.f_code.co_filename}:{frame.f_lineno}"
        if (frame := frame.f_back) is None and (greenlet := getattr(greenlet, "parent", None)) is not None:
            frame = greenlet.gr_frame
    return ""


def may_work_for_other_thread() -> bool:
    """Return whether another thread or greenlet runs a load that has declared rows and is not in the caller's
    context.
    """
    if not _declared_by_thread:
        return False
    own, thread_id = {*running_loads.get()}, None if "gevent" in sys.modules else threading.get_ident()
    return any(one != thread_id and not loads <= own for one, loads in _declared_by_thread.copy().items())


def detached_loads() -> list[Load]:
    """Return the running loads that started the calling thread without passing on their context."""
    if not process_loads or running_loads.get():
        return []
    loads = getattr(threading.current_thread(), THREAD_ATTRIBUTE, ()) or spawning_loads.get()
    return [load for load in loads if load in process_loads]


def enclosing_loads() -> Sequence[Load]:
    """Return the loads that enclose the caller, including detached loads."""
    return running_loads.get() or detached_loads()


def warn_about_unfollowed_input(key: str) -> None:
    """Log that the caller's loaders with declared rows have read a cached value without dependencies."""
    for load in enclosing_loads():
        if load.declared:
            load.declared[0].tracker.warn_once(
                f"{load.name} has used a cached value that no commit invalidates; if that value comes from "
                "the database, give it `depends` too, or the outer value can stay stale",
                f" (key {describe_key(key)}{calling_line()})",
            )

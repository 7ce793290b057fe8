"""Records the dependencies of a loader's statement, and checks declared ones. Does no I/O.

A query's tables are looked up once per shape. The result is reused while the tags that DDL on its tables
deletes have the versions that they had before the lookup. Those tags are read together with the query's own.
"""

import collections
import contextlib
import json
import time
from collections.abc import Generator, Hashable, Iterator, Sequence
from typing import Any, Final, NamedTuple

import attrs

from pycluster.client.errors import ClusterError
from pycluster.client.patterns.database import equalities
from pycluster.client.patterns.database.current_time import reject_current_time
from pycluster.client.patterns.database.read_only_names import READ_ONLY_NAMES
from pycluster.client.patterns.database.references import (
    RELATIVE_TIMES,
    RESERVED,
    References,
    find_references,
)
from pycluster.client.patterns.database.relations import Queries, Reads, find_reads
from pycluster.client.patterns.database.statement_tags import (
    Followed,
    UncacheableError,
    ddl_keys,
    dependency_keys,
    followed_tables,
)
from pycluster.client.patterns.database.watched_connection import WatchedConnection
from pycluster.client.patterns.drivers.runners import LoopUnavailableError, Runner
from pycluster.client.patterns.freshness.coverage import (
    check_declared,
    check_declared_names,
    check_tenant,
    check_unresolved,
)
from pycluster.client.patterns.freshness.dates import check_query_dates, flatten
from pycluster.client.patterns.freshness.loads import Load, enclosing_loads
from pycluster.client.patterns.freshness.recording import (
    ROW_TAGS_MAX,
    Keys,
    Recording,
    Versions,
    discard_recordings,
    group_keys,
    recordings,
    reject_recordings,
)
from pycluster.client.patterns.freshness.rows import Selection
from pycluster.client.patterns.freshness.subscription import Subscription
from pycluster.client.patterns.freshness.tracker import FreshnessTracker
from pycluster.client.patterns.steps.steps import Steps

SHAPES_MAX: Final = 1_024
SHAPE_TTL_NS: Final = 60_000_000_000
# Connections with the same role and setting gain the same schemas, so one can confirm a shape for all.
_PATH_SQL: Final = """
SELECT pg_catalog.to_json(pg_catalog.concat(current_user, ' ', pg_catalog.current_setting('search_path'))
    || pg_catalog.current_schemas(true)::text[])::text
"""
_TEMPORARY_SQL: Final = (
    "SELECT to_json(ARRAY(SELECT relname FROM pg_class WHERE relnamespace = pg_my_temp_schema()))::text"
)


class CacheCall(NamedTuple):
    """Steps for the hook to run with the cache's client."""

    runner: Runner
    steps: Steps[Any]


type Actions[R] = Generator[str | CacheCall | None, Any, R]
"""Yields what the hook must do: run SQL, call the cache, or for None, run the application's statement."""


@attrs.define
class _Shape:
    """The relations that the queries with the same references read.

    Attributes:
        reads: The result of the lookup.
        ddl_versions: The versions of the tables' DDL tags from before a lookup that confirmed it, or None.
        expires_ns: When to repeat the lookup. No DDL tag shows that another schema has gained the same name.
    """

    reads: Reads
    ddl_versions: Versions | None = None
    expires_ns: int = attrs.field(factory=lambda: time.monotonic_ns() + SHAPE_TTL_NS)


_shapes: dict[Hashable, _Shape] = {}


def track(
    watched: WatchedConnection, sql: object, parameters: object, can_query: bool
) -> Actions[Actions[None] | None]:
    """Track a loader's next statement. Return the actions to perform once it has succeeded, if any."""
    if (references := find_references(sql)) is None:
        return None
    statement, running = _Statement(watched, references), recordings()
    with _rejecting():
        yield from statement.check_declared(can_query)
        if not can_query:
            raise UncacheableError(
                "its loader has used a pipeline, a busy connection or a failed transaction"
            )
        if watched.may_differ_from_committed_state():
            raise UncacheableError(
                "its loader has used a transaction that is not READ COMMITTED, or that may have written"
            )
        if running:
            conditions, values = equalities.take(sql, parameters), flatten(parameters)
            _check(watched, running, references.doubt or _parameter_doubt(values, conditions.texts))
            check_query_dates(sql, values)
            reject_current_time(running, sql, values)
            if running := recordings():
                return (yield from statement.record(running, conditions.selections))
    return None


def check_text(load: Load, tracker: FreshnessTracker, references: References) -> None:
    """Check a load's declared rows and schema against a statement whose names cannot be looked up."""
    check_declared_names(load, tracker, references.relations)
    for schema, name in sorted(references.functions):
        if schema not in ("", "pg_catalog") or name not in READ_ONLY_NAMES | RESERVED | {"copy"}:
            check_unresolved(load, tracker, f"through the function {name}()")


def in_savepoint[R](watched: WatchedConnection, queries: Queries[R]) -> Actions[R]:
    """Run queries on the application's connection. A failure does not abort its transaction."""
    has_savepoint = False
    try:
        if watched.in_transaction() or not watched.is_autocommit():
            yield "SAVEPOINT pycluster"
            has_savepoint = True
        result = yield from queries
        if has_savepoint:
            yield "RELEASE pycluster"
        return result
    except Exception as exc:  # each driver has its own classes
        if watched.is_closed():
            raise  # the application's statement would fail with a less specific error
        if has_savepoint:
            yield "ROLLBACK TO pycluster"
            yield "RELEASE pycluster"
        reason = str(exc).partition("\n")[0]
        raise UncacheableError(f"its tables could not be looked up: {reason}") from exc


def one_query(sql: str) -> Queries[Any]:
    """Run a query, and return its value."""
    return (yield sql)


@contextlib.contextmanager
def _rejecting() -> Iterator[None]:
    try:
        yield
    except (UncacheableError, LoopUnavailableError) as exc:
        reject_recordings(str(exc))
    except ClusterError as exc:
        reject_recordings(f"its dependencies could not be recorded: {exc}")


def _check(watched: WatchedConnection, running: Sequence[Recording], doubt: str) -> None:
    if not _is_connected_to(watched, running[-1].subscription):
        name = watched.database_name()
        raise UncacheableError(
            f"its loader has read from the database {name}, which is not the followed one; if that is a "
            "pooler's alias, use it in `Database` and `pycluster follow --name`"
        )
    if doubt:
        raise UncacheableError(doubt)


def _parameter_doubt(values: Sequence[object], texts: Sequence[object]) -> str:
    exempt = collections.Counter(one for one in texts if isinstance(one, str))
    for value in values:
        if isinstance(value, str):
            exempt[value] -= 1
            if exempt[value] < 0 and RELATIVE_TIMES(value):
                return "a parameter of its query may be a relative time, such as 'now' or 'today'"
        elif type(value).__name__ == "AsIs":
            return "a parameter of its query is SQL"
    return ""


def _check_tenants(load: Load, tracker: FreshnessTracker, reads: Reads) -> None:
    """Check the relations whose schema the session has chosen."""
    # The lookup can be a minute old, and the follower's list can lag behind a new lookup.
    listed = () if tracker.subscription is None else tracker.subscription.tenant_relations
    for one in reads.named:
        schema, _, name = one.name.partition(".")
        if one.is_unqualified or schema in load.translated_schemas:
            check_tenant(load, tracker, [one.name], is_repeated=one.is_repeated or name in listed)


def _is_connected_to(watched: WatchedConnection, subscription: Subscription | None) -> bool:
    return subscription is not None and watched.database_name() in (
        None,
        subscription.dbname,
        subscription.database.name,
    )


class _Statement:
    """A query that is about to run on a watched connection."""

    def __init__(self, watched: WatchedConnection, references: References) -> None:
        self._watched, self._references = watched, references
        self._path: tuple[str, ...] = ()

    def check_declared(self, can_query: bool) -> Actions[None]:
        """Compare the statement's tables with the declared rows and schema of each enclosing load."""
        loads = [load for load in enclosing_loads() if load.declared and not load.problem]
        if not loads or not (self._references.relations or self._references.operators):
            return
        reads = None
        # A lookup would take the snapshot before a leading SET TRANSACTION.
        if can_query and not self._references.has_several_statements:
            with _rejecting():
                reads = (yield from self._shape((yield from self._shape_key(b"")))).reads
        for load in loads:
            tracker = next(
                (one for one in load.trackers if _is_connected_to(self._watched, one.subscription)), None
            )
            for table in () if reads is None else reads.tables:
                check_declared(load, None if tracker is None else tracker.subscription, table.names)
            if tracker is None:
                continue
            if reads is None:
                check_text(load, tracker, self._references)
            else:
                _check_tenants(load, tracker, reads)
                for name in sorted(reads.opaque_functions):
                    check_unresolved(load, tracker, f"through the function {name}()")

    def record(
        self, running: Sequence[Recording], found: Sequence[Selection]
    ) -> Actions[Actions[None] | None]:
        """Add the query's tags to the recordings. Returns like :func:`track`. Raises UncacheableError."""
        last = running[-1]
        subscription = last.subscription
        if self._references.has_outer_or or max(len(one.versions) for one in running) >= ROW_TAGS_MAX:
            found = ()
        key = yield from self._shape_key(subscription.stamp)

        def resolve() -> Actions[tuple[_Shape, Followed, Keys]]:
            shape = yield from self._shape(key)
            tables = followed_tables(shape.reads, subscription)
            for one in running:
                _check_tenants(one, one.tracker, shape.reads)
            return shape, tables, dependency_keys(last.tracker, subscription, tables, found)

        shape, tables, keys = yield from resolve()
        if not tables and "set_config" in self._references.words:
            return None  # like `SET`; it can change the search path, so no lookup could confirm it
        if shape.ddl_versions is not None:
            versions = yield from _read_versions(running, keys)
            needed = _with_leases(last, keys)
            is_complete = all(one in versions for one in needed)
            ddl = [one for one in needed if one in shape.ddl_versions]
            if not is_complete or all(versions[one] == shape.ddl_versions[one] for one in ddl):
                _add(running, keys, versions)
                return None
            _shapes.pop(key, None)
            shape, tables, keys = yield from resolve()
        ddl_tags = ddl_keys(subscription, tables)
        pairs = ((one, index) for part in (keys, ddl_tags) for index, group in part.items() for one in group)
        versions = yield from _read_versions(running, group_keys(pairs))
        _add(running, keys, versions)

        def confirm() -> Actions[None]:
            # A query that has succeeded names only relations that exist, so this lookup cannot miss one.
            with _rejecting():
                current_key = yield from self._shape_key(subscription.stamp, rereads_path=True)
                if current_key != key or (yield from self._look_up()) != shape.reads:
                    _shapes.pop(key, None)
                    discard_recordings()
                elif all(one in versions for one in _with_leases(last, ddl_tags)):
                    shape.ddl_versions = {one: versions[one] for one in _with_leases(last, ddl_tags)}

        return confirm()

    def _shape_key(self, stamp: bytes, rereads_path: bool = False) -> Actions[Hashable]:
        watched = self._watched
        if (path := watched.search_path) is None or rereads_path:
            path = watched.search_path = tuple(
                json.loads((yield from in_savepoint(watched, one_query(_PATH_SQL))))
            )
        setting, path = path[0], path[1:]
        self._path = tuple(schema for schema in path if not schema.startswith("pg_temp_"))
        if self._path != path:
            names = json.loads((yield from in_savepoint(watched, one_query(_TEMPORARY_SQL))))
            if not self._references.words.isdisjoint(names):
                raise UncacheableError("its query may read a temporary table")
        return stamp, watched.database_name(), watched.is_standby(), setting, self._path, self._references

    def _shape(self, key: Hashable) -> Actions[_Shape]:
        shape = _shapes.get(key)
        if shape is None or time.monotonic_ns() >= shape.expires_ns:
            shape = _Shape((yield from self._look_up()))
            for oldest in list(_shapes)[: max(0, len(_shapes) + 1 - SHAPES_MAX)]:
                _shapes.pop(oldest, None)
            _shapes[key] = shape
        return shape

    def _look_up(self) -> Actions[Reads]:
        return in_savepoint(self._watched, find_reads(self._references, self._path))


def _with_leases(recording: Recording, keys: Keys) -> list[bytes]:
    return [one for index, group in keys.items() for one in (recording.subscription.lease_key(index), *group)]


def _read_versions(running: Sequence[Recording], keys: Keys) -> Actions[Versions]:
    """Read the tags' versions, unless an earlier statement has."""
    last = running[-1]
    if all(one in last.versions for one in _with_leases(last, keys)):
        return last.versions
    steps = last.read_versions(keys, max(one.ttl_ms for one in running))
    versions: Versions = yield CacheCall(last.runner, steps)
    return versions


def _add(running: Sequence[Recording], keys: Keys, versions: Versions) -> None:
    for recording in running:
        if recording.subscription.stamp == running[-1].subscription.stamp:
            recording.add(keys, versions)
        else:
            recording.is_outdated = True

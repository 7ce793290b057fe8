"""Recognizes connections among a call's arguments, and those to another database, as in a test."""

import annotationlib
import functools
import inspect
import sys
import typing
from collections.abc import Collection, Iterable, Iterator
from typing import Any, Final

from pycluster.client.patterns.freshness.tracker import FreshnessTracker

_CLASSES: Final = (
    ("psycopg", "Connection", "info"),
    ("psycopg", "AsyncConnection", "info"),
    ("sqlalchemy", "Connection", "engine"),
    ("sqlalchemy", "Engine", "engine"),
    ("sqlalchemy.orm", "Session", "bind"),
    ("sqlalchemy.orm", "scoped_session", "registry"),
    ("sqlalchemy.ext.asyncio", "async_scoped_session", "registry"),
    ("sqlalchemy.ext.asyncio", "AsyncSession", "sync_session"),
    ("sqlalchemy.ext.asyncio", "AsyncConnection", "sync_engine"),
    ("sqlalchemy.ext.asyncio", "AsyncEngine", "sync_engine"),
)
_DRIVER_PACKAGES: Final = frozenset(
    {
        *("sqlalchemy", "psycopg", "psycopg2", "psycopg_pool", "asyncpg", "sqlite3", "aiosqlite", "pymysql"),
        *("pymongo", "pycluster", "redis", "valkey", "httpx", "requests", "aiohttp"),
    }
)
_CONNECTION_SUFFIXES: Final = (
    *("session", "sessionmaker", "connection", "cursor", "engine", "pool"),
    *("client", "cluster", "cache", "redis", "valkey"),
)


def is_connection(value: Any) -> bool:
    """Return whether a value is an instance of a class that :func:`is_connection_class` accepts."""
    kind: type = type(value)
    return is_connection_class(kind)


@functools.lru_cache(maxsize=256)
def is_connection_class(kind: type) -> bool:
    """Return whether a class is a DB-API connection, or a known library's session, pool or client.

    A name alone is not enough, because an application's own ``Session`` or ``Client`` identifies a user.
    """
    return all(hasattr(kind, name) for name in ("cursor", "commit", "rollback")) or any(
        base.__module__.partition(".")[0] in _DRIVER_PACKAGES
        and base.__name__.lower().endswith(_CONNECTION_SUFFIXES)
        for base in kind.__mro__
    )


def annotated_classes(annotation: Any) -> tuple[type, ...]:
    """Return the classes that a parameter's annotation names, if ``isinstance`` can check them."""
    origin = typing.get_origin(annotation)
    if isinstance(annotation, typing.TypeAliasType):
        return annotated_classes(
            annotationlib.call_evaluate_function(annotation.evaluate_value, annotationlib.Format.FORWARDREF)
        )
    if origin is typing.Annotated:
        return annotated_classes(annotation.__origin__)
    if origin is typing.Union:
        return tuple(kind for member in typing.get_args(annotation) for kind in annotated_classes(member))
    kind = origin or annotation
    if not isinstance(kind, type) or kind in (object, Any, inspect.Parameter.empty):
        return ()
    return () if typing.is_protocol(kind) else (dict,) if typing.is_typeddict(kind) else (kind,)


def database_names(args: Iterable[object]) -> tuple[str, ...]:
    """Return the databases of the sessions, connections and engines among a call's arguments."""
    return tuple(name for arg in args for name in _database_names(arg) if name)


def are_unfollowed(names: Collection[str], trackers: Collection[FreshnessTracker]) -> bool:
    """Return whether the trackers follow none of these databases, and log a warning if so."""
    for tracker in trackers:
        if (found := tracker.subscription) is None or found.dbname in names or tracker.keys.name in names:
            return False
    next(iter(trackers)).warn_once(
        f"bypassing the cache, because an argument connects to the database {min(names)}, which is not the "
        "followed one; if that is a pooler's alias, use it in `Database` and `pycluster follow --name`"
    )
    return True


def _database_names(arg: Any) -> Iterator[str | None]:
    kind: Any = type(arg)
    match _attribute_of(kind):
        case "info" if not arg.closed:
            yield str(arg.info.dbname)
        case "engine":
            url = arg.engine.url
            yield url.database if url.drivername.startswith("postgresql") else f"{url.drivername}://"
        case "registry":
            yield from _database_names(arg.registry())
        case "bind":
            # The attribute `binds` is private before SQLAlchemy 2.1.
            binds = getattr(arg, "binds", None) or getattr(arg, "_Session__binds", {})
            for bind in (arg.bind, *binds.values()):
                yield from _database_names(bind)
        case "sync_session" | "sync_engine" as attribute:
            yield from _database_names(getattr(arg, attribute))


@functools.lru_cache(maxsize=256)
def _attribute_of(kind: type) -> str | None:
    """Return the attribute that leads to an object's database. Imports no library."""
    for module, name, attribute in _CLASSES:
        if issubclass(kind, getattr(sys.modules.get(module), name, ())):
            return attribute
    return None

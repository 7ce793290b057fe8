"""Detects a cached call whose arguments connect to another database, as those of a test do."""

import functools
import sys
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

"""Selects the module for a model or a connection. It imports no library that the application has not."""

from __future__ import annotations

import functools
import importlib
import inspect
import logging
import sys
from collections.abc import Callable, Mapping
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.database import raw_statements, thread_hooks
from pycluster.client.patterns.database.dbapi_hooks import is_psycopg
from pycluster.client.patterns.freshness.rows import Selection

log = logging.getLogger(__name__)

_ORMS: Final = ("django", "sqlalchemy")
_POOL_METHODS: Final = ("apply_async", "_map_async", "imap", "imap_unordered")
"""The methods that all jobs of a process pool pass through."""
_INSTALLERS: Final[Mapping[str, Callable[[], object]]] = {
    **{
        name: functools.partial(importlib.import_module, f"{__package__}.{name}_hooks")
        for name in (*_ORMS, "psycopg", "psycopg2")
    },
    "asyncpg": raw_statements.install_for_asyncpg,
    "pg8000": raw_statements.install_for_pg8000,
    "gevent": thread_hooks.install_for_gevent,
    "gevent.threadpool": thread_hooks.install_for_gevent_threads,
    **{
        names[0]: functools.partial(thread_hooks.reject_calls, *names)
        for names in (
            ("concurrent.futures.process", "ProcessPoolExecutor", "submit"),
            *((f"{one}.process", "BaseProcess", "start") for one in ("multiprocessing", "billiard")),
            *((f"{one}.pool", "Pool", *_POOL_METHODS) for one in ("multiprocessing", "billiard")),
        )
    },
}
_hooked: set[str] = set()


def install_hooks() -> int:
    """Install the hooks of each library that the application has imported. Return the number of those."""
    imported = [name for name in _INSTALLERS if sys.modules.get(name) is not None]
    if not _hooked.issuperset([__name__, *imported]):
        importlib.import_module(f"{__package__}.worker_threads")
        thread_hooks.install()
        for name in imported:
            _INSTALLERS[name]()
        _hooked.update([__name__, *imported])
    return len(imported)


def adapt_cache(cache: Any) -> None:
    """Make a Django cache with another backend than ``ClusterCache`` act as a disabled cache."""
    if (django := sys.modules.get("django.core.cache")) is None:
        return
    backend = django.caches[cache._alias] if isinstance(cache, django.ConnectionProxy) else cache
    if isinstance(backend, django.BaseCache) and not hasattr(backend, "enabled"):
        from pycluster.client.patterns.django.other_backends import add_disabled_methods

        add_disabled_methods(type(backend))
        log.warning("cached functions always run, because Django's cache backend is not ClusterCache")


def model_selections(model: object, equal: Mapping[str, Any]) -> tuple[Selection, ...]:
    """Translate a model and conditions on its attributes. Raises UsageError."""
    for orm in _ORMS:
        if (module := _module(orm, "models")) is not None and module.is_model(model):
            found: tuple[Selection, ...] = module.selections(model, equal)
            return found
    raise UsageError(
        f"expected a table's name, a Django model, or a SQLAlchemy table or mapped class, got a "
        f"{type(model).__name__}"
    )


def watch(source: Any) -> None:
    """Watch a connection or a pool. Raises UsageError."""
    install_hooks()
    if is_psycopg(source):
        _module("psycopg", "hooks").watch(source).join()
    elif hasattr(source, "getconn") and hasattr(source, "connection_class"):
        _module("psycopg", "hooks").watch_pool(source)
    elif not _is_sqlalchemy_async(source):
        _orm_hooks_for(source)


def has_uncommitted_writes(connection: Any) -> bool:
    """Return whether a blocking connection has uncommitted writes. Raises UsageError."""
    if _is_psycopg_async(connection) or _is_sqlalchemy_async(connection):
        raise UsageError("an async connection requires `await db.sync_async(connection)`")
    hooks = _module("psycopg", "hooks") if is_psycopg(connection) else _orm_hooks_for(connection)
    return bool(hooks.has_uncommitted_writes(connection))


async def has_uncommitted_writes_async(connection: Any) -> bool:
    """Like :func:`has_uncommitted_writes`, but for any connection."""
    if _is_psycopg_async(connection):
        return bool(await _module("psycopg", "hooks").has_uncommitted_writes_async(connection))
    if _is_sqlalchemy_async(connection):
        source = connection() if hasattr(connection, "registry") else connection  # a scoped session
        return hasattr(source, "run_sync") and bool(await source.run_sync(has_uncommitted_writes))
    if (django := _module("django", "hooks")) is not None and django.is_connection(connection):
        from asgiref.sync import sync_to_async

        # The async ORM uses the connection of this thread.
        return await sync_to_async(has_uncommitted_writes)(connection)
    return has_uncommitted_writes(connection)


def _orm_hooks_for(connection: object) -> Any:
    for orm in _ORMS:
        if (hooks := _module(orm, "hooks")) is not None and hooks.is_connection(connection):
            return hooks
    raise UsageError(
        "expected a psycopg 3 or Django connection, or a SQLAlchemy session, connection or engine, got a "
        f"{type(connection).__name__}"
    )


def _is_psycopg_async(connection: Any) -> bool:
    return is_psycopg(connection) and inspect.iscoroutinefunction(connection.commit)


def _is_sqlalchemy_async(source: object) -> bool:
    module = sys.modules.get("sqlalchemy.ext.asyncio")
    return module is not None and isinstance(
        source, (module.AsyncSession, module.async_scoped_session, module.AsyncConnection, module.AsyncEngine)
    )


def _module(library: str, kind: str) -> Any:
    """Return this package's ``hooks`` or ``models`` module for a library, or None if it is not in use."""
    return importlib.import_module(f"{__package__}.{library}_{kind}") if library in sys.modules else None

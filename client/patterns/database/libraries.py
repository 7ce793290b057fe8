"""Selects the module for a model or a connection. It imports no library that the application has not."""

import importlib
import inspect
import logging
import sys
from collections.abc import Mapping
from typing import Any

from pycluster.client.errors import UsageError
from pycluster.client.forks import defer_forks
from pycluster.client.patterns.database import installation
from pycluster.client.patterns.database.dbapi_hooks import is_psycopg
from pycluster.client.patterns.freshness.rows import Selection
from pycluster.client.patterns.freshness.tracker import Feature

log = logging.getLogger(__name__)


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
    for orm in installation.ORMS:
        if _hooks(orm) is not None and (module := _models(orm)).is_model(model):
            found: tuple[Selection, ...] = module.selections(model, equal)
            return found
    _check_orms()
    raise UsageError(
        f"expected a table's name, a Django model, or a SQLAlchemy table or mapped class, got a "
        f"{type(model).__name__}"
    )


def watch(source: Any) -> None:
    """Watch a connection or a pool. Raises UsageError."""
    installation.install(Feature.DATABASE)
    if is_psycopg(source):
        _psycopg().watch(source).join()
    elif hasattr(source, "getconn") and hasattr(source, "connection_class"):
        _psycopg().watch_pool(source)
    elif not _is_sqlalchemy_async(source):
        _orm_hooks_for(source)


def has_uncommitted_writes(connection: Any) -> bool:
    """Return whether a blocking connection has uncommitted writes. Raises UsageError."""
    if _is_psycopg_async(connection) or _is_sqlalchemy_async(connection):
        raise UsageError("an async connection requires `await db.sync_async(connection)`")
    hooks = _psycopg() if is_psycopg(connection) else _orm_hooks_for(connection)
    return bool(hooks.has_uncommitted_writes(connection))


async def has_uncommitted_writes_async(connection: Any) -> bool:
    """Like :func:`has_uncommitted_writes`, but for any connection."""
    if _is_psycopg_async(connection):
        return bool(await _psycopg().has_uncommitted_writes_async(connection))
    if _is_sqlalchemy_async(connection):
        source = connection() if hasattr(connection, "registry") else connection  # a scoped session
        return hasattr(source, "run_sync") and bool(await source.run_sync(has_uncommitted_writes))
    if (django := _hooks("django")) is not None and django.is_connection(connection):
        from asgiref.sync import sync_to_async

        # The async ORM uses the connection of this thread.
        return await sync_to_async(has_uncommitted_writes)(connection)
    return has_uncommitted_writes(connection)


def _orm_hooks_for(connection: object) -> Any:
    for orm in installation.ORMS:
        if (hooks := _hooks(orm)) is not None and hooks.is_connection(connection):
            return hooks
    _check_orms()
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


def _hooks(library: str) -> Any:
    """Return this package's module for a library, or None if it is not imported or unwatched."""
    is_imported = sys.modules.get(library) is not None
    return installation.require(library, f"{library}_hooks.install") if is_imported else None


def _psycopg() -> Any:
    hooks = _hooks("psycopg")
    installation.check_watched("psycopg")
    return hooks


def _check_orms() -> None:
    for orm in installation.ORMS:
        installation.check_watched(orm)


@defer_forks()
def _models(orm: str) -> Any:
    return importlib.import_module(f"{__package__}.{orm}_models")

"""Installs each hook once the application has imported its library and uses a feature that needs it."""

import importlib
import logging
import re
import sys
import threading
from typing import Any, Final, NamedTuple

from pycluster.client.errors import UsageError
from pycluster.client.forks import (
    after_fork,
    defer_forks,
)
from pycluster.client.patterns.database import transactions
from pycluster.client.patterns.freshness.loads import process_loads
from pycluster.client.patterns.freshness.recording import hidden_libraries
from pycluster.client.patterns.freshness.tracker import Feature

log = logging.getLogger(__name__)

ORMS: Final = ("django", "sqlalchemy")
VERSIONS_MIN: Final = {
    "django": "6.1.3",
    "sqlalchemy": "2.0.52",
    "psycopg": "3.1.8",
    "psycopg2": "2.9.5",
    "asyncpg": "0.27.0",
    "pg8000": "1.30.1",
}


class _Hook(NamedTuple):
    """A function of this package, as ``module.name``, that ``feature`` needs if ``library`` is imported."""

    feature: Feature
    library: str
    installer: str
    args: tuple[str, ...] = ()


_POOL_METHODS: Final = ("apply_async", "_map_async", "imap", "imap_unordered")
"""The methods that all jobs of a process pool pass through."""
_HOOKS: Final = (
    *(_Hook(Feature.DATABASE, one, f"{one}_hooks.install") for one in ORMS),
    *(_Hook(Feature.LOADS, one, f"{one}_hooks.install_for_loads") for one in ORMS),
    *(_Hook(Feature.LOADS, one, f"{one}_hooks.install") for one in ("psycopg", "psycopg2")),
    *(_Hook(Feature.LOADS, one, f"raw_statements.install_for_{one}") for one in ("asyncpg", "pg8000")),
    _Hook(Feature.THREADS, "threading", "thread_hooks.install"),
    _Hook(Feature.THREADS, "gevent", "thread_hooks.install_for_gevent"),
    _Hook(Feature.THREADS, "gevent.threadpool", "thread_hooks.install_for_gevent_threads"),
    *(_Hook(Feature.AUTOMATIC, one, f"{one}_hooks.install_for_recordings") for one in ORMS),
    *(
        _Hook(Feature.AUTOMATIC, names[0], "thread_hooks.reject_calls", names)
        for names in (
            ("concurrent.futures.process", "ProcessPoolExecutor", "submit"),
            *((f"{one}.process", "BaseProcess", "start") for one in ("multiprocessing", "billiard")),
            *((f"{one}.pool", "Pool", *_POOL_METHODS) for one in ("multiprocessing", "billiard")),
        )
    ),
)
_NEEDED: Final = {
    feature: [one for one in _HOOKS if feature in (one.feature, Feature.AUTOMATIC)] for feature in Feature
}
_lock = threading.RLock()
_modules: dict[tuple[str, tuple[str, ...]], Any] = {}
"""The module of each installer that has run."""
_problems: dict[str, str] = {}
"""Why each unwatched library has no hooks."""


def install(feature: Feature) -> int:
    """Install the hooks that a feature needs for the imported libraries, and return their number."""
    imported = [one for one in _NEEDED[feature] if sys.modules.get(one.library) is not None]
    for _, library, installer, args in imported:
        if (installer, args) not in _modules:
            require(library, installer, *args)
    return len(imported)


def require(library: str, installer: str, *args: str) -> Any:
    """Run an installer once. Return its module, or None if the library is unwatched."""
    if library not in _problems and (installer, args) not in _modules:
        with defer_forks():
            try:
                _install(library, installer, args)
            except Exception as exc:
                is_old = isinstance(exc, UsageError)
                problem = str(exc) if is_old else f"the hooks for {library} could not be installed: {exc!r}"
                log.warning(
                    "%s; it is not watched", _problems.setdefault(library, problem), exc_info=not is_old
                )
                if library not in ORMS or not is_old:  # drivers report the statements of an old ORM
                    hidden_libraries.append(problem)
    return None if library in _problems else _modules[installer, args]


def check_watched(library: str) -> None:
    """Raise UsageError if a library has an unsupported version, or its hooks could not be installed."""
    if library in _problems:
        raise UsageError(_problems[library])


def _install(library: str, installer: str, args: tuple[str, ...]) -> None:
    # This waits for another thread's import. The lock comes later, because that thread may need it.
    found = getattr(importlib.import_module(library), "__version__", "")
    # A library whose metadata is missing, as in a frozen application, reports version 0.
    if library in VERSIONS_MIN and (0, 0, 0) < _numbers(found) < _numbers(lowest := VERSIONS_MIN[library]):
        raise UsageError(f"{library} {found} is not supported, upgrade it to {lowest} or later")
    name, _, function = installer.partition(".")
    module = importlib.import_module(f"{__package__}.{name}")
    with _lock:
        if (installer, args) not in _modules:
            getattr(module, function)(*args)
            if name == "thread_hooks" and not args and process_loads:
                # The running loads may have unmarked threads, whose calls must reflect the loads' start.
                transactions.record_commit()
            _modules[installer, args] = module


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d+", version)[:3]))


def _renew_lock() -> None:
    global _lock
    _lock = threading.RLock()


after_fork(_renew_lock)

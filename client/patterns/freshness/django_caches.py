"""Rejects the loads with ``depends=db`` that read from one of Django's other cache backends.

The tables behind such a value are unknown. Django has no signal for a cache read, so the methods are wrapped.
"""

import functools
import inspect
import sys
from collections.abc import Callable
from typing import Any, Final

from pycluster.client.patterns.freshness.loads import process_loads
from pycluster.client.patterns.freshness.recording import check_plain_read, reject_recordings

_BLOCKING_READS: Final = ("get", "get_many", "get_or_set", "has_key", "add", "incr", "decr")
_READS: Final = (*_BLOCKING_READS, *(f"a{name}" for name in _BLOCKING_READS))

_watched: set[type] = set()


def watch_backends() -> int:
    """Wrap the read methods of each imported backend class. Return the number of classes."""
    base = getattr(sys.modules.get("django.core.cache.backends.base"), "BaseCache", None)
    backends = [] if base is None else base.__subclasses__()
    for backend in backends:
        # `ClusterCache` reports its own reads, and `DummyCache` has no values.
        if backend.__module__.startswith("pycluster.client."):
            continue
        backends += backend.__subclasses__()
        if backend not in _watched and backend.__module__ != "django.core.cache.backends.dummy":
            for name in _READS:
                # The methods of the base class only call other reads.
                if (method := getattr(backend, name, None)) is not getattr(base, name, None):
                    setattr(backend, name, _reporting(method))
            if make_key := getattr(backend, "make_and_validate_key", None):
                backend.make_and_validate_key = _reporting_caller(make_key)
            _watched.add(backend)
    return len(_watched)


def _reporting(method: Any) -> Callable[..., Any]:
    def read(backend: object, /, *args: Any, **kwargs: Any) -> Any:
        if process_loads:
            _reject_loads(backend)
        return method(backend, *args, **kwargs)

    async def read_async(backend: object, /, *args: Any, **kwargs: Any) -> Any:
        return await read(backend, *args, **kwargs)

    return functools.wraps(method)(read_async if inspect.iscoroutinefunction(method) else read)


def _reporting_caller(make_key: Any) -> Callable[..., Any]:
    """Notice a read through a method that was bound before it was wrapped, as in ``get = cache.get``."""

    @functools.wraps(make_key)
    def make_reported_key(backend: object, /, *args: Any, **kwargs: Any) -> Any:
        if process_loads and sys._getframe(1).f_code.co_name in _READS:
            _reject_loads(backend)
        return make_key(backend, *args, **kwargs)

    return make_reported_key


def _reject_loads(backend: object) -> None:
    reject_recordings(f"its loader has read from Django's {type(backend).__name__}, which has no `depends`")
    check_plain_read(f"in {type(backend).__name__}")  # for other threads, and for declared rows

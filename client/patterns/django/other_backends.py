"""Lets code that uses ``cache.cached`` run with another Django backend, as test settings often select."""

import functools
from typing import Any

from pycluster.client.patterns.django.cache import ClusterCache


def add_disabled_methods(backend: type[Any]) -> None:
    """Give a backend class the methods for cached functions. Such functions always run their body."""
    backend.enabled = False
    for name in ("cached", "invalidate", "ainvalidate", "run"):
        if not hasattr(backend, name):
            setattr(backend, name, property(functools.partial(_disabled_attribute, name)))


def _disabled_attribute(name: str, _backend: object) -> Any:
    return getattr(
        ClusterCache("redis://127.0.0.1", {"OPTIONS": {"enabled": False, "serializer": "pickle"}}), name
    )

"""A Django cache backend that also provides the commonly used django-redis methods.

::

    CACHES = {
        "default": {
            "BACKEND": "pycluster.client.patterns.django.ClusterCache",
            "LOCATION": "redis://127.0.0.1:7000",
            "OPTIONS": {"serializer": "pickle"},
        }
    }

Django itself caches objects such as responses and querysets, which only pickle can serialize. With pickle,
anyone who can write to the cache can execute code in your application, so it is opt-in. The default is JSON.
"""

from django.core.cache.backends.dummy import DummyCache
from django.core.cache.backends.locmem import LocMemCache

from pycluster.client.forks import preload_for_c_forks
from pycluster.client.patterns.django.cache import ClusterCache
from pycluster.client.patterns.django.other_backends import add_disabled_methods

__all__ = ["ClusterCache"]

add_disabled_methods(DummyCache)
add_disabled_methods(LocMemCache)
preload_for_c_forks(
    *("patterns.cache.async_cache", "patterns.cache.cache"),
    *("patterns.django.cached", "patterns.django.lock", "patterns.django.near"),
)

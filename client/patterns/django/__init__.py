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

from pycluster.client.patterns.django.cache import ClusterCache

__all__ = ["ClusterCache"]

"""The settings module for Django's cache backend tests. Its interpreter may lack the test dependencies."""

import os

CLUSTER_URL_VARIABLE = "CLUSTER_URL_UNDER_TEST"
LOCATION_VARIABLE = "MEMCACHED_PLACE"
REDIS_URL_VARIABLE = "REDIS_URL_UNDER_TEST"
BACKENDS = ("PyMemcacheCache", "PyLibMCCache")

DATABASES = {name: {"ENGINE": "django.db.backends.sqlite3"} for name in ("default", "other")}
SECRET_KEY = "tests"
USE_TZ = False
CACHES = {"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}}
if LOCATION_VARIABLE in os.environ:
    for name in BACKENDS:
        CACHES[name] = {
            "BACKEND": f"django.core.cache.backends.memcached.{name}",
            "LOCATION": os.environ[LOCATION_VARIABLE],
        }
if REDIS_URL_VARIABLE in os.environ:
    CACHES["redis"] = {
        "BACKEND": "django.core.cache.backends.redis.RedisCache",
        "LOCATION": os.environ[REDIS_URL_VARIABLE],
    }

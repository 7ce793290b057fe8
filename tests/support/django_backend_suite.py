"""Django's `BaseCacheTests` for our backend. Run by `scripts/tools/django-cache backend`."""

import importlib
import os
from typing import Any

from django.core.cache import caches
from django.test import TestCase, override_settings
from support.django_cache_settings import CLUSTER_URL_VARIABLE

from pycluster.client.errors import ResponseError
from pycluster.client.key_names import describe_key

suite: Any = importlib.import_module("cache.tests")  # in Django's source distribution


def _clear_aliases(_: object) -> None:
    for alias in ("default", "prefix", "custom_key"):  # `clear` keeps the keys of other aliases
        caches[alias].clear()


def _check_key_warning(test: Any, key: str, expected_warning: str, key_func: Any = None) -> None:
    """Expect Django's warning, with a prefix and a hash in place of the key."""
    name = key if key_func is None else key_func(key)
    expected = expected_warning.replace(repr(name), repr(describe_key(name)))
    suite.BaseCacheTests._perform_invalid_key_test(test, key, expected, key_func)


def _test_case(name: str, **options: Any) -> Any:
    setting = suite.caches_setting_for_tests(
        exclude={"cull", "zero_cull"},  # the server applies its own eviction policy
        BACKEND="pycluster.client.patterns.django.ClusterCache",
        LOCATION=os.environ[CLUSTER_URL_VARIABLE],
        OPTIONS={"serializer": "pickle", **options},
    )
    members = {
        "__module__": __name__,
        "incr_decr_type_error": ResponseError,
        "tearDown": _clear_aliases,
        "_perform_invalid_key_test": _check_key_warning,
    }
    return override_settings(CACHES=setting)(type(name, (suite.BaseCacheTests, TestCase), members))


BackendTests = _test_case("BackendTests")
NearCacheTests = _test_case("NearCacheTests", near_cache={"hot_reads": 0})

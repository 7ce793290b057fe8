"""django-redis and Django's own cache backend."""

import pytest
from django.core.cache import caches
from django.test.utils import override_settings
from support.django_settings import configure_django

configure_django()


@pytest.fixture(scope="module", autouse=True)
def site(server):
    base_url = f"redis://127.0.0.1:{server.port}"
    backends = {
        "default": ("django.core.cache.backends.redis.RedisCache", 1),
        "more": ("django_redis.cache.RedisCache", 2),
    }
    cache_settings = {
        name: {"BACKEND": backend, "LOCATION": f"{base_url}/{db}"} for name, (backend, db) in backends.items()
    }
    with override_settings(CACHES=cache_settings):
        yield


@pytest.mark.parametrize("name", ["default", "more"])
def test_values_are_cached(url, name):
    cache = caches[name]
    cache.set("user", {"name": "Ada"}, timeout=60)
    assert cache.get("user") == {"name": "Ada"}
    assert cache.get_or_set("visits", lambda: 1) == 1
    assert cache.incr("visits", 2) == 3
    assert not cache.add("user", "another")
    cache.set_many({"a": 1, "b": 2})
    assert cache.get_many(["a", "b", "c"]) == {"a": 1, "b": 2}
    assert cache.touch("a", 10)
    cache.delete_many(["a", "b"])
    assert cache.get("a") is None


def test_django_redis_supports_locks_key_patterns_and_ttls(url):
    cache = caches["more"]
    with cache.lock("nightly", timeout=10):
        assert not cache.lock("nightly", timeout=10).acquire(blocking=False)
    cache.set_many({"user:1": 1, "user:2": 2, "page:1": 3})
    assert sorted(cache.keys("user:*")) == ["user:1", "user:2"]
    assert cache.delete_pattern("user:*") == 2
    cache.expire("page:1", 50)
    assert 0 < cache.ttl("page:1") <= 50
    assert cache.persist("page:1")

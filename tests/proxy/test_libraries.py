"""Unmodified caching libraries work through the proxy while primaries are killed."""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from typing import Any

import cashews
import flask
import flask_caching
import limits
import pytest
from django.core.cache.backends.memcached import PyLibMCCache, PyMemcacheCache
from django.core.cache.backends.redis import RedisCache
from django.utils.module_loading import import_string
from proxy.clusters import HOST, ProxiedCluster, proxied_cluster
from proxy.load import Step, Workload, running_workloads
from support.django_settings import configure_django

configure_django()

DjangoRedisCache = import_string("django_redis.cache.RedisCache")

NAMES = [f"item{number}" for number in range(8)]


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=4, replicas=1, settings={"consistency": "acknowledged"}) as started:
        yield started


@contextmanager
def django_cache(cache: Any) -> Iterator[Step]:
    """Use the API that all Django cache backends share."""
    with closing(cache):
        cache.set_many({f"count:{name}": 0 for name in NAMES}, timeout=None)

        def step(number: int) -> None:
            values = {name: {"round": number} for name in NAMES}
            name = NAMES[number % len(NAMES)]
            assert not cache.set_many(values, timeout=600)
            assert cache.get_many([*NAMES, "missing"]) == values
            assert [cache.incr(f"count:{each}") for each in NAMES] == [number] * len(NAMES)
            assert cache.touch(name, 900)
            cache.delete_many(NAMES)
            assert (cache.add(name, 1), cache.add(name, 2), cache.get_or_set(name, 3)) == (True, False, 1)
            assert cache.delete(name)

        yield step


@contextmanager
def django_redis_extensions(url: str) -> Iterator[Step]:
    """Use django-redis's locks, which are scripts, and its key patterns, which use SCAN and KEYS."""
    cache = DjangoRedisCache(url, {})

    def step(number: int) -> None:
        with cache.lock(f"lock{number}", timeout=600):
            assert not cache.lock(f"lock{number}").acquire(blocking=False)
        cache.set_many({f"user:{name}": number for name in NAMES})
        assert sorted(cache.keys("user:*")) == [f"user:{name}" for name in NAMES]
        assert set(cache.iter_keys("user:*")) == {f"user:{name}" for name in NAMES}
        # The count includes a key twice if SCAN returns it twice, which it may do after a failover.
        assert cache.delete_pattern("user:*") >= len(NAMES)
        assert cache.keys("user:*") == []

    yield step


@contextmanager
def flask_cache(config: dict[str, Any]) -> Iterator[Step]:
    """Memoize a function with Flask-Caching, which must call it once per argument."""
    app = flask.Flask(__name__)
    cache = flask_caching.Cache(app, config=config)
    calls = []

    @cache.memoize(600)
    def square(number: int) -> int:
        calls.append(number)
        return number * number

    def step(number: int) -> None:
        assert [square(number), square(number)] == [number * number] * 2
        cache.delete_memoized(square, number)
        assert square(number) == number * number
        assert calls == [number, number]
        calls.clear()
        cache.set_many(dict.fromkeys(NAMES, number))
        assert cache.get_many(*NAMES) == [number] * len(NAMES)

    with app.app_context():
        yield step


@contextmanager
def cashews_cache(url: str) -> Iterator[Step]:
    """Use cashews's locked caching, counters and pattern deletion, with its error suppression turned off."""
    cache = cashews.Cache()
    cache.setup(url, suppress=False)
    calls = []

    @cache(ttl="10m", key="square:{number}", lock=True)
    async def square(number: int) -> int:
        calls.append(number)
        return number * number

    async def step(number: int) -> None:
        assert await asyncio.gather(*(square(number) for _ in range(3))) == [number * number] * 3
        assert calls == [number]
        calls.clear()
        assert [await cache.incr(name, expire=600) for name in NAMES] == [number] * len(NAMES)
        await cache.set_many({f"page:{name}": number for name in NAMES}, expire=600)
        assert await cache.get_many(*(f"page:{name}" for name in NAMES)) == (number,) * len(NAMES)
        await cache.delete_match("square:*")
        assert not await cache.exists(f"square:{number}")

    with asyncio.Runner() as runner:
        yield lambda number: runner.run(step(number))
        runner.run(cache.close())


@contextmanager
def rate_limits(url: str, strategy: str) -> Iterator[Step]:
    """Count hits with the limits library. A repeated hit would use up the limit early."""
    storage: Any = limits.storage.storage_from_string(url)
    limiter = limits.strategies.STRATEGIES[strategy](storage)
    limit = limits.parse("3/year")

    def step(number: int) -> None:
        assert [limiter.hit(limit, strategy, str(number)) for _ in range(4)] == [True, True, True, False]

    yield step


def run_while_primaries_are_killed(cluster: ProxiedCluster, workloads: Mapping[str, Workload]) -> None:
    cluster.flush()
    with running_workloads(workloads) as wait_for_progress:
        for primary in cluster.primaries():
            cluster.kill(primary)
            wait_for_progress()


@pytest.mark.extended("test_program_sees_no_error")
def test_python_libraries_see_no_error_and_no_duplicate(cluster: ProxiedCluster) -> None:
    def url(db: int) -> str:
        # A write waits until the killed node has restarted, which can exceed redis-py's default of 5 s.
        return f"redis://{HOST}:{cluster.per_shard_port}/{db}?socket_timeout=120"

    address = f"{HOST}:{cluster.memcached_port}"
    workloads = {
        "Django RedisCache": django_cache(RedisCache(url(1), {})),
        "Django PyMemcacheCache": django_cache(PyMemcacheCache(address, {"KEY_PREFIX": "text"})),
        "Django PyLibMCCache": django_cache(
            PyLibMCCache(
                address,
                {
                    "KEY_PREFIX": "binary",
                    "OPTIONS": {"binary": True, "behaviors": {"_poll_timeout": 120_000}},
                },
            )
        ),
        "django-redis": django_cache(DjangoRedisCache(url(2), {})),
        "django-redis extensions": django_redis_extensions(url(3)),
        "Flask-Caching": flask_cache({"CACHE_TYPE": "RedisCache", "CACHE_REDIS_URL": url(4)}),
        "cashews": cashews_cache(url(5)),
        **{name: rate_limits(url(6), name) for name in limits.strategies.STRATEGIES},
    }
    run_while_primaries_are_killed(cluster, workloads)

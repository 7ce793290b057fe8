"""Workloads of redis-py."""

from contextlib import contextmanager

import redis
from redis.cache import CacheConfig
from support.waiting import wait_until

KEYS = [f"redis-py:{number}" for number in range(8)]


@contextmanager
def redis_py(url):
    """Increment counters alone and in the default pipeline, which is a transaction."""
    with redis.Redis.from_url(url) as client:

        def step(number):
            assert [client.incr(key) for key in KEYS] == [2 * number - 1] * len(KEYS)
            pipeline = client.pipeline()
            for key in KEYS:
                pipeline.incr(key)
            assert pipeline.execute() == [2 * number] * len(KEYS)

        yield step


@contextmanager
def redis_py_cache(url):
    """Change keys that a client has cached."""
    keys = [f"cached:{key}" for key in KEYS]
    with (
        redis.Redis.from_url(url) as writer,
        redis.Redis.from_url(url, protocol=3, cache_config=CacheConfig()) as reader,
    ):

        def step(number):
            writer.mset(dict.fromkeys(keys, number))
            wait_until(
                lambda: (
                    all(reader.get(key) == b"%d" % number for key in keys) and reader.get_cache().size > 0
                ),
                "the new values to be cached",
            )

        yield step

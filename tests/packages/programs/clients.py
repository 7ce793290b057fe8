"""Workloads of redis-py."""

from contextlib import contextmanager

import redis
from redis.cache import CacheConfig
from support.waiting import wait_until

KEYS = [f"redis-py:{number}" for number in range(8)]


@contextmanager
def redis_py(url):
    """Use the default pipeline, which is a transaction, for counters in one slot and for a batch."""
    with redis.Redis.from_url(url) as client:

        def step(number):
            assert [client.incr(key) for key in KEYS] == [number] * len(KEYS)
            counters, batch = client.pipeline(), client.pipeline()
            for key in KEYS:
                counters.incr(f"{{redis-py}}{key}")
                batch.set(f"latest:{key}", number).get(key)
            assert counters.execute() == [number] * len(KEYS)
            assert batch.execute() == [True, b"%d" % number] * len(KEYS)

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

"""Fills a server with keys of every type, and compares the data of two servers."""

from collections.abc import Callable, Collection
from typing import Any


def fill(client: Any) -> None:
    """Write small and large values of every type, some with a TTL."""
    pipeline = client.pipeline(transaction=False)
    for number in range(500):
        pipeline.set(f"string:{number}", f"value {number}" * (number % 50))
        pipeline.set(f"volatile:{number}", number, px=3_600_000 + number)
        pipeline.set(str(number), number)
    for size in (3, 600):
        pipeline.rpush(f"list:{size}", *range(size))
        pipeline.sadd(f"intset:{size}", *range(size))
        pipeline.sadd(f"set:{size}", *(f"member {number}" for number in range(size)))
        pipeline.hset(f"hash:{size}", mapping={f"field {number}": number for number in range(size)})
        pipeline.zadd(f"zset:{size}", {f"member {number}": number / 3 for number in range(size)})
        for number in range(size):
            pipeline.xadd(f"stream:{size}", {"number": number}, id=f"{number + 1}-0")
        pipeline.xgroup_create(f"stream:{size}", "group", "0")
    pipeline.set("large", "x" * 3_000_000)
    pipeline.execute()
    client.xreadgroup("group", "reader", {"stream:600": ">"}, count=10)


def values_of(client: Any, keys: Collection[bytes]) -> dict[bytes, Any]:
    """Return the type and the value of each key, whether it has a TTL, and a stream's consumer groups."""
    pipeline = client.pipeline(transaction=False)
    read: dict[bytes, Callable[[bytes], Any]] = {
        b"string": pipeline.get,
        b"list": lambda key: pipeline.lrange(key, 0, -1),
        b"set": pipeline.smembers,
        b"hash": pipeline.hgetall,
        b"zset": lambda key: pipeline.zrange(key, 0, -1, withscores=True),
        b"stream": pipeline.xrange,
    }
    for key in keys:
        pipeline.type(key)
    kinds = dict(zip(keys, pipeline.execute(), strict=True))
    for key, kind in kinds.items():
        read[kind](key)
        pipeline.pttl(key)
    replies = pipeline.execute()
    return {
        key: (kind, value, ttl_ms > 0, client.xinfo_groups(key) if kind == b"stream" else None)
        for (key, kind), value, ttl_ms in zip(kinds.items(), replies[::2], replies[1::2], strict=True)
    }


def assert_equal(source: Any, target: Any) -> None:
    keys = list(source.scan_iter(count=1_000))
    assert sorted(keys) == sorted(target.scan_iter(count=1_000))
    actual = values_of(target, keys)
    for key, expected in values_of(source, keys).items():
        assert actual[key] == expected, key

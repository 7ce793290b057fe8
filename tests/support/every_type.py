"""Fills a server with keys of every type, and compares the data of two servers."""

from collections.abc import Callable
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


def value_of(client: Any, key: bytes) -> Any:
    kind = client.type(key)
    read: dict[bytes, Callable[[], Any]] = {
        b"string": lambda: client.get(key),
        b"list": lambda: client.lrange(key, 0, -1),
        b"set": lambda: client.smembers(key),
        b"hash": lambda: client.hgetall(key),
        b"zset": lambda: client.zrange(key, 0, -1, withscores=True),
        b"stream": lambda: (client.xrange(key), client.xinfo_groups(key)),
    }
    return kind, read[kind](), client.pttl(key) > 0


def assert_equal(source: Any, target: Any) -> None:
    keys = list(source.scan_iter(count=1_000))
    assert sorted(keys) == sorted(target.scan_iter(count=1_000))
    for key in keys:
        assert value_of(target, key) == value_of(source, key), key

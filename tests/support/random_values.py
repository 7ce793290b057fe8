"""Writes seeded values of every data type, and reads them back with each type's own commands."""

import random
from typing import Any

Command = tuple[Any, ...]
FAR_FUTURE_MS = 4_000_000_000_000

_READS: dict[str, list[Command]] = {
    "string": [("GET", ...)],
    "hyperloglog": [("PFCOUNT", ...)],
    "list": [("LRANGE", ..., 0, -1)],
    "set": [("SORT_RO", ..., "ALPHA")],
    "zset": [("ZRANGE", ..., 0, -1, "WITHSCORES")],
    "hash": [("HGETALL", ...), ("HPEXPIRETIME", ..., "FIELDS", 1, "color")],
    "stream": [("XRANGE", ..., "-", "+"), ("XPENDING", ..., "readers"), ("XINFO", "GROUPS", ...)],
    "json": [("JSON.GET", ...)],
    "bloom": [("BF.CARD", ...), ("BF.MEXISTS", ..., *range(20))],
    "cuckoo": [("CF.MEXISTS", ..., *range(20))],
    "count-min": [("CMS.QUERY", ..., *range(20))],
    "top-k": [("TOPK.LIST", ..., "WITHCOUNT")],
    "t-digest": [("TDIGEST.MIN", ...), ("TDIGEST.MAX", ...)],
    "vector-set": [("VCARD", ...), ("VEMB", ..., "first"), ("VGETATTR", ..., "first")],
}
"""The commands that read a value of each type. `...` stands for the key."""
TYPES = tuple(_READS)


def write_value(client: Any, key: str, rng: random.Random) -> None:
    """Replace `key` with a random value. The name of the key starts with one of `TYPES` and a colon."""
    client.execute("DEL", key)
    for command in _writes(key.partition(":")[0], key, rng):
        client.execute(*command)
    if rng.random() < 0.3:
        client.execute("PEXPIREAT", key, FAR_FUTURE_MS + rng.randrange(10**9))


def read_value(client: Any, key: str) -> list[Any]:
    """Return the contents and the expiry of a key. A key that `write_value` cannot write must be a string."""
    reads = [*_READS.get(key.partition(":")[0], _READS["string"]), ("PEXPIRETIME", ...)]
    return [client.execute(*(key if arg is ... else arg for arg in command)) for command in reads]


def _writes(kind: str, key: str, rng: random.Random) -> list[Command]:
    # The sizes are on both sides of the limits of the compact encodings.
    numbers = [rng.randrange(200) for _ in range(rng.choice((1, 5, 300)))]
    items = rng.choice((numbers, [rng.randbytes(rng.choice((3, 80))).hex() for _ in numbers]))
    pairs = [each for pair in zip(numbers, items, strict=True) for each in pair]
    color = ("color", rng.choice(("red", "blue")))
    field_expiry: list[Command] = [("HPEXPIREAT", key, FAR_FUTURE_MS + numbers[0], "FIELDS", 1, "color")]
    writes: dict[str, list[Command]] = {
        "string": [("SET", key, rng.choice((numbers[0], b"", rng.randbytes(30), b"text " * 5_000)))],
        "hyperloglog": [("PFADD", key, *items)],
        "list": [("RPUSH", key, *items)],
        "set": [("SADD", key, *items)],
        "zset": [("ZADD", key, *pairs)],
        "hash": [("HSET", key, *pairs, *color), *field_expiry[: rng.randrange(2)]],
        "stream": [
            *(("XADD", key, f"{index + 1}-0", "item", item) for index, item in enumerate(items[:5])),
            ("XGROUP", "CREATE", key, "readers", 0),
            ("XREADGROUP", "GROUP", "readers", "first", "COUNT", 2, "STREAMS", key, ">"),
        ],
        "json": [("JSON.SET", key, "$", f'{{"numbers": {numbers}}}')],
        "bloom": [("BF.MADD", key, *numbers)],
        "cuckoo": [("CF.INSERTNX", key, "ITEMS", *numbers)],
        "count-min": [("CMS.INITBYDIM", key, 50, 3), ("CMS.INCRBY", key, numbers[0] % 20, len(numbers))],
        "top-k": [("TOPK.RESERVE", key, 3), ("TOPK.ADD", key, *items)],
        "t-digest": [("TDIGEST.CREATE", key), ("TDIGEST.ADD", key, *numbers)],
        "vector-set": [
            ("VADD", key, "VALUES", 2, numbers[0], 1, "first", "SETATTR", f'{{"size": {len(numbers)}}}'),
            *(("VADD", key, "VALUES", 2, 1, number, number) for number in numbers[:5]),
        ],
    }
    return writes[kind]

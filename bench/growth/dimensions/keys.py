"""The number of keys, for each shape of key name, and the length of a name."""

from collections.abc import Callable
from functools import partial

from pycluster.bench.growth.cases import (
    CLIENTS,
    NETWORK,
    Containing,
    Dimension,
    Interface,
    Operation,
    Scenario,
    Step,
)
from pycluster.bench.growth.dimensions.common import (
    BACKUP,
    IDLE,
    INFO,
    ORDINARY,
    PIPELINE_DEPTH,
    SET_AND_GET,
    STATUS,
    at_ports,
    whole,
)

ODD_SHAPES: dict[str, Callable[[int], str]] = {
    "empty-braces": lambda index: f"{{}}key:{index}",
    "empty-braces-before-tag": lambda index: f"a{{}}{{t}}{index}",
    "many-braces": lambda index: f"{'{' * 20}{index}{'}' * 20}",
    "unclosed-brace": lambda index: f"}}{{key:{index}",
    "long-prefix": lambda index: f"{'p' * 200}{index}",
    "one-tag": lambda index: f"{{t}}key:{index}",
}


def _uses(name: Callable[[int], str], size: int) -> list[Operation]:
    old, new = name(size // 2), name(size)
    add_and_delete: list[Step] = [(f"SET {new} v", "OK"), (f"DEL {new}", 1)]
    return [
        Operation("read one", [(f"GET {old}", "v")], via=NETWORK, pipelined=PIPELINE_DEPTH),
        Operation("add and delete one", add_and_delete, via=NETWORK, pipelined=PIPELINE_DEPTH),
        Operation(
            "increment with a token", [(f"INCR {new}", 1), (f"DEL {new}", 1)], pipelined=PIPELINE_DEPTH
        ),
        at_ports("SCAN", (f"EXISTS {old}", 1), ("SCAN 0 COUNT 10", Containing(""))),
        at_ports(
            "RANDOMKEY and DBSIZE", (f"EXISTS {old}", 1), ("RANDOMKEY", Containing("")), ("DBSIZE", int)
        ),
    ]


def _keys(size: int) -> Scenario:
    return Scenario(
        data=lambda: (f"SET key:{index} v" for index in range(size)),
        operations=[
            *ORDINARY,
            *_uses("key:{}".format, size),
            INFO,
            IDLE,
            STATUS,
            BACKUP,
            whole("KEYS", ("SET {t}found v", "OK"), ("KEYS *found", "{t}found")),
        ],
    )


def _odd_keys(name: Callable[[int], str], size: int) -> Scenario:
    return Scenario(
        data=lambda: (f"SET {name(index)} v" for index in range(size)), operations=_uses(name, size)
    )


def _expiring_keys(size: int) -> Scenario:
    return Scenario(
        data=lambda: (f"SET {{t}}{index} v EX {3_600 + index % 100}" for index in range(size)),
        operations=[
            SET_AND_GET,
            at_ports("change a TTL", ("EXPIRE {t}1 3650", 1), ("PERSIST {t}1", 1)),
            INFO,
            IDLE,
        ],
    )


def _key_length(fill: str, size: int) -> Scenario:
    key = (fill * size)[:size]
    steps: list[Step] = [(("SET", key, "v"), "OK"), (("GET", key), "v"), (("DEL", key), 1)]
    return Scenario(
        data=lambda: [("SET", key + "2", "v")],
        operations=[
            SET_AND_GET,
            whole("add, read and delete", *steps),
            Operation("add, read and delete in the client", steps, via=CLIENTS, touches_all=True),
        ],
    )


def _memcached_key_length(size: int) -> Scenario:
    steps = [(f"SET {'k' * size} v", "OK"), (f"GET {'k' * size}", "v")]
    return Scenario(operations=[Operation("set and get", steps, via=[Interface.MEMCACHED], touches_all=True)])


DIMENSIONS = (
    Dimension("keys", 1_000, 100_000, _keys),
    *(
        Dimension(f"keys-{shape}", 300, 30_000, partial(_odd_keys, name))
        for shape, name in ODD_SHAPES.items()
    ),
    Dimension("keys-expiring", 500, 50_000, _expiring_keys),
    Dimension("key-length", 1_000, 100_000, partial(_key_length, "k"), ["Key"]),
    Dimension("key-length-open-braces", 1_000, 100_000, partial(_key_length, "{")),
    Dimension("key-length-empty-braces", 1_000, 100_000, partial(_key_length, "{}")),
    Dimension("key-length-memcached", 10, 250, _memcached_key_length, ["Memcached key"]),
)

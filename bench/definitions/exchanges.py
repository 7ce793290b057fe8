"""Pipelines and multi-key commands that cost a proxy the most, at the Redis port and the cache port."""

from collections.abc import Iterable

from pycluster.bench.definitions.kinds.loads import Command
from pycluster.bench.definitions.kinds.metrics import cpu_per_op, throughput
from pycluster.bench.definitions.kinds.ports import PROXY_PORT_KINDS, Floors, PortsLoad, per_port

VALUE = "v" * 100
KEYS = tuple(f"key:{index:012}" for index in range(100))
"""The keys that `fill` writes before each row."""


def _exchange(
    name: str, title: str, *pipelines: Iterable[Command], floors: Floors = (None, None)
) -> PortsLoad:
    return PortsLoad(
        name=f"ports-exchange-{name}",
        title=title,
        figures=(
            *per_port(cpu_per_op(), floors, ports=PROXY_PORT_KINDS),
            *per_port(throughput(), ports=PROXY_PORT_KINDS),
        ),
        ports=PROXY_PORT_KINDS,
        pipelines=tuple(map(tuple, pipelines)),
        keys=len(KEYS),
        rounds=9,
        lead_in_s=0.05,
        lap_s=0.1,
    )


def _each_key(count: int, *commands: Command) -> list[Command]:
    """Repeat the commands for ``count`` keys, with the key in place of each ``{}``."""
    return [tuple(arg.format(key) for arg in command) for key in KEYS[:count] for command in commands]


def _transaction(*commands: Command) -> list[Command]:
    return [("MULTI",), *commands, ("EXEC",)]


def _mset(count: int) -> Command:
    return ("MSET", *(arg for key in KEYS[:count] for arg in (key, VALUE)))


_GET, _SET, _EXPIRE = ("GET", "{}"), ("SET", "{}", VALUE), ("EXPIRE", "{}", "999")

EXCHANGE_BENCHMARKS = (
    _exchange("get-expire", "50 x (GET, EXPIRE)", _each_key(50, _GET, _EXPIRE), floors=(2.5, 3.0)),
    _exchange("get-set", "50 x (GET, SET)", _each_key(50, _GET, _SET), floors=(2.5, 3.0)),
    _exchange(
        "hgetall-hset",
        "20 x (HGETALL, HSET)",
        _each_key(20, ("HGETALL", "hash:{}"), ("HSET", "hash:{}", "seen", "1")),
        floors=(2.5, 3.0),
    ),
    _exchange("set-publish", "20 x (SET, PUBLISH)", _each_key(20, _SET, ("PUBLISH", "{}", VALUE))),
    _exchange("mget", "MGET of 100 keys", [("MGET", *KEYS)], floors=(2.2, 5.0)),
    _exchange("mset", "MSET of 100 keys", [_mset(100)], floors=(1.5, 3.2)),
    _exchange(
        "del", "100 x SET, DEL of 100 keys", [*_each_key(100, _SET), ("DEL", *KEYS)], floors=(2.0, 3.0)
    ),
    _exchange(
        "django-many",
        "Django: set_many, get_many and delete_many of 20 keys",
        _transaction(_mset(20), *_each_key(20, _EXPIRE)),
        [("MGET", *KEYS[:20])],
        [("DEL", *KEYS[:20])],
    ),
    _exchange(
        "transactions",
        "django-redis: transactions of 20 x SET and of 20 x DEL",
        _transaction(*_each_key(20, _SET)),
        _transaction(*_each_key(20, ("DEL", "{}"))),
    ),
    _exchange("keys", "django-redis: KEYS among 100 keys", [("KEYS", "key:*1")]),
    _exchange(
        "exporter",
        "redis_exporter: CONFIG GET, INFO and SLOWLOG",
        [("CONFIG", "GET", "*")],
        [("INFO", "ALL")],
        [("SLOWLOG", "LEN")],
        [("SLOWLOG", "GET", "1")],
    ),
)

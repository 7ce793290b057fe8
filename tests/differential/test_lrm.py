"""Under ``allkeys-lrm``, the same commands count as modifying a key as in Redis 8.8."""

from collections.abc import Iterator

import pytest
from differential.server import Server
from differential.wire import Wire

IDLE_S = 100
VALUES = {
    b"string": (b"SET", b"of", b"5"),
    b"hash": (b"HSET", b"of", b"field", b"1"),
    b"list": (b"RPUSH", b"of", b"a", b"b"),
    b"zset": (b"ZADD", b"of", b"1", b"a"),
}
COMMANDS = {
    b"string": """GET key|STRLEN key|APPEND key x|SETRANGE key 0 z|EXPIRE key 100|PERSIST key|GETEX key
        |INCR key|GETEX key EX 100|SET key 1 NX|SET key 5|TOUCH key|GETSET key 1
        |SETNX key 1|MSETNX key 1 other 2""",
    b"hash": "HGET key field|HSET key field 1|HSETNX key field 1|HDEL key none|HINCRBY key field 1",
    b"list": "LRANGE key 0 -1|LSET key 0 a|LREM key 0 none|LPOP key|SORT key ALPHA",
    b"zset": "ZADD key 1 a|ZADD key 2 a|ZRANGE key 0 -1",
}


@pytest.fixture
def lrm(subject: Server, redis_88: Server) -> Iterator[list[Wire]]:
    """Connections to both servers, with ``maxmemory-policy`` set to ``allkeys-lrm``."""
    with subject.connect() as ours, redis_88.connect() as theirs:
        for wire in (ours, theirs):
            wire.exchange([(b"FLUSHALL",), (b"CONFIG", b"SET", b"maxmemory-policy", b"allkeys-lrm")])
        yield [ours, theirs]
        for wire in (ours, theirs):
            wire.exchange([(b"CONFIG", b"SET", b"maxmemory-policy", b"noeviction"), (b"FLUSHALL",)])


def _resets_idle_time(wire: Wire, value: bytes, command: bytes) -> bool:
    """Return whether the command resets the idle time of a key that has been idle for ``IDLE_S``."""
    wire.exchange([(b"FLUSHALL",), VALUES[value]])
    dump = wire.call(b"DUMP", b"of").payload[:-2]
    wire.call(b"RESTORE", b"key", b"0", dump, b"IDLETIME", b"%d" % IDLE_S)
    wire.call(*command.split())
    return int(wire.call(b"OBJECT", b"IDLETIME", b"key").text) < IDLE_S // 2


@pytest.mark.parametrize("value", VALUES)
def test_modification_time_updates_match_redis(lrm: list[Wire], value: bytes) -> None:
    commands = [command.strip().encode() for command in COMMANDS[value].split("|")]
    ours, theirs = (
        {command: _resets_idle_time(wire, value, command) for command in commands} for wire in lrm
    )
    assert ours == theirs
    assert set(theirs.values()) == {True, False}

"""Errors that quote client arguments containing NULs, line breaks, invalid UTF-8 or very long strings."""

import pytest
from differential.pair import Pair
from differential.wire import Argv

BAD_ARGS = [b"ju\x00nk", b"ju\r\nnk", b"\xff\x80", b"%s%n", b"", b"'\"\\", b"x" * 300]
SETUP: list[Argv] = [
    (b"SET", b"s", b"x"),
    (b"RPUSH", b"l", b"x"),
    (b"GEOADD", b"g", b"1", b"1", b"m"),
    (b"XADD", b"x", b"1-1", b"a", b"b"),
]


def _commands_rejecting(arg: bytes) -> list[Argv]:
    """Return commands that reject ``arg`` as an argument, in various positions."""
    return [
        (arg,),
        (arg, b"argument"),
        (b"NOSUCH", arg, arg),
        (b"OBJECT", arg),
        (b"CLIENT", arg),
        (b"CONFIG", arg),
        (b"EXPIRE", b"s", b"100", arg),
        (b"SCAN", b"0", b"TYPE", arg),
        (b"SCAN", arg),
        (b"SET", b"s", b"x", arg),
        (b"COPY", b"s", b"t", arg),
        (b"LCS", b"s", b"s", arg),
        (b"SELECT", arg),
        (b"SORT", b"l", arg),
        (b"CONFIG", b"SET", arg, b"1"),
        (b"CONFIG", b"SET", b"hz", arg),
        (b"CONFIG", b"SET", b"maxmemory-policy", arg),
        (b"CLIENT", b"KILL", b"TYPE", arg),
        (b"CLIENT", b"KILL", b"USER", arg),
        (b"CLIENT", b"LIST", b"TYPE", arg),
        (b"CLIENT", b"SETINFO", arg, b"value"),
        (b"CLIENT", b"NO-EVICT", arg),
        (b"CLIENT", b"REPLY", arg),
        (b"CLIENT", b"TRACKING", b"ON", arg),
        (b"CLIENT", b"UNBLOCK", b"99", arg),
        (b"HELLO", arg),
        (b"HELLO", b"2", arg),
        (b"FLUSHALL", arg),
        (b"AUTH", arg, arg),
        (b"PUBSUB", arg),
        (b"LATENCY", b"GRAPH", arg),
        (b"COMMANDLOG", b"GET", b"1", arg),
        (b"MEMORY", b"USAGE", b"s", arg, b"1"),
        (b"COMMAND", b"LIST", b"FILTERBY", arg, arg),
        (b"ZADD", b"z", b"XX", arg),
        (b"GEOSEARCH", b"g", b"FROMMEMBER", arg, b"BYRADIUS", b"1", b"m"),
        (b"XADD", b"x", arg, b"a", b"b"),
        (b"XGROUP", b"CREATE", b"x", arg, arg),
        (b"XREADGROUP", b"GROUP", arg, b"c", b"STREAMS", b"x", b">"),
        (b"XINFO", b"CONSUMERS", b"x", arg),
        (b"XSETID", b"x", arg),
        (b"XPENDING", b"x", arg),
    ]


@pytest.mark.parametrize("resp", [2, 3])
def test_errors_quote_arguments_like_valkey(pair: Pair, supported: frozenset[str], resp: int) -> None:
    known = {name.encode() for name in supported} | {b"NOSUCH", *BAD_ARGS}
    commands = [argv for arg in BAD_ARGS for argv in _commands_rejecting(arg) if argv[0] in known]
    pair.check([*SETUP, *commands], resp=resp)

"""HOTKEYS replies match Redis 8.8, except for timings."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from differential.server import Server, start_redis, start_subject
from differential.wire import Argv, Frame, Wire
from support.redis88 import redis_88_program

START = (b"HOTKEYS", b"START", b"METRICS")
ARGUMENTS = [
    "",
    "foo",
    "metrics",
    "metrics 1",
    "metrics x cpu",
    "metrics 0 cpu",
    "metrics 3 cpu net",
    "metrics 2 cpu",
    "metrics 2 cpu cpu",
    "metrics 2 net net count 0",
    "metrics 1 gpu",
    "metrics 1 cpu net",
    "metrics 1 cpu count",
    "metrics 1 cpu count x",
    "metrics 1 cpu count 0",
    "metrics 1 cpu count 65",
    "metrics 1 cpu duration -1",
    "metrics 1 cpu duration 0",
    "metrics 1 cpu duration 1000001",
    "metrics 1 cpu sample 0",
    "metrics 1 cpu sample 2147483648",
    "metrics 1 cpu slots 1 0",
    "metrics 1 cpu foo 1",
]


def exchange(server: Server, commands: list[Argv], resp: int) -> list[Frame]:
    with server.connect(resp=resp) as wire:
        return [wire.call(*command) for command in commands]


@pytest.fixture(scope="module")
def redis(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A Redis that never had a replica, because Redis also counts the bytes that it writes for replicas."""
    with start_redis(tmp_path_factory.mktemp("redis"), redis_88_program()) as server:
        yield server


@pytest.fixture
def servers(subject: Server, redis: Server) -> Iterator[tuple[Server, Server]]:
    """Both servers, with HOTKEYS tracking stopped and reset before and after the test."""
    both = subject, redis
    cleanup = [(b"HOTKEYS", b"STOP"), (b"HOTKEYS", b"RESET"), (b"FLUSHALL",)]
    for server in both:
        exchange(server, cleanup, 2)
    yield both
    for server in both:
        exchange(server, cleanup, 2)


def test_invalid_arguments_get_same_errors_as_redis(servers: tuple[Server, Server]) -> None:
    commands: list[Argv] = [(b"HOTKEYS", b"START", *args.encode().split()) for args in ARGUMENTS]
    commands += [(b"HOTKEYS",), (b"HOTKEYS", b"GET", b"x"), (b"HOTKEYS", b"STOP", b"x")]
    ours, theirs = (exchange(server, commands, 2) for server in servers)
    for command, one, other in zip(commands, ours, theirs, strict=True):
        assert one.raw == other.raw, command


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("args", ["2 cpu NET", "1 net count 2", "2 gpu net", "1 cpu duration 1000"])
def test_tracking_session_matches_redis(servers: tuple[Server, Server], resp: int, args: str) -> None:
    """All replies are equal, and HOTKEYS GET has the same fields in the same order."""
    commands: list[Argv] = [
        (b"HOTKEYS", b"GET"),
        (b"HOTKEYS", b"STOP"),
        (*START, *args.encode().split()),
        (*START, b"1", b"CPU"),
        (b"HOTKEYS", b"RESET"),
        (b"SET", b"a", b"1" * 100),
        (b"GET", b"a"),
        (b"GET", b"missing"),
        (b"MSET", b"b", b"1", b"c", b"2"),
        (b"GET", b"b"),
        (b"LPUSH", b"a", b"x"),
        (b"EVAL", b"return redis.call('SET', 'inner', ARGV[1])", b"1", b"outer", b"y" * 50),
        (b"PING",),
        (b"HOTKEYS", b"GET"),
        (b"HOTKEYS", b"STOP"),
        (b"HOTKEYS", b"STOP"),
        (b"HOTKEYS", b"GET"),
        (b"HOTKEYS", b"RESET"),
        (b"HOTKEYS", b"GET"),
    ]
    ours, theirs = (exchange(server, commands, resp) for server in servers)
    for command, one, other in zip(commands, ours, theirs, strict=True):
        if command == (b"HOTKEYS", b"GET") and not other.is_null:
            assert without_times(one) == without_times(other)
        else:
            assert one.raw == other.raw, command


def without_times(reply: Frame) -> list[object]:
    """Return the fields of HOTKEYS GET in order, with each timing value replaced by its RESP type."""
    (fields,) = reply
    normalized: list[object] = [reply.head, fields.head]
    for name, value in zip(fields.items[::2], fields.items[1::2], strict=True):
        is_time = any(word in name.text for word in (b"-us", b"-ms"))
        normalized.append((name.text, value.kind if is_time else value.raw))
    return normalized


@pytest.fixture
def new_node(tmp_path: Path) -> Iterator[Server]:
    """A node without access rates from earlier tests, which FLUSHALL would not reset."""
    with start_subject(tmp_path) as server:
        yield server


def test_hotkeys_top_reports_hottest_and_biggest_keys_without_a_session(new_node: Server) -> None:
    def names(wire: Wire, kind: bytes) -> list[bytes]:
        return [key.items[1].text for key in wire.call(b"HOTKEYS", b"TOP", kind, b"COUNT", b"1")]

    with new_node.connect() as wire:
        wire.call(b"SET", b"big", b"x" * 100_000)
        wire.exchange([(b"GET", b"read")] * 3_000 + [(b"SET", b"written", b"v")] * 2_000)
        assert names(wire, b"READS") == [b"read"]
        assert names(wire, b"WRITES") == [b"written"]
        assert names(wire, b"MEMORY") == [b"big"]

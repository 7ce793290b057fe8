"""Memcached's binary protocol, compared byte for byte with Debian's memcached."""

import random
import select
import shutil
import socket
import struct
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from enum import IntEnum

import attrs
import pylibmc
import pytest
import redis
from differential.examples import scaled
from differential.memcached_pair import HOST, engine_ports, memcached_port
from support.waiting import wait_until

from pycluster.node._engine import Engine

HEADER = struct.Struct(">BBHBBHIIQ")
END_OPAQUE = 0xFFFF_FFFF
"""Marks the NOOP that ends an exchange."""
KEYS = (b"a", b"b", b"with blank\r\n\0", b"k" * 250)
COUNTERS = (b"n", b"m")
"""Kept apart from other keys, because memcached pads a counter that becomes shorter."""
VALUES = (b"", b"5", b"text\r\n", b"x" * 40_000)
UNUSED_CAS_TOKEN = 1 << 62


class Op(IntEnum):
    GET, SET, ADD, REPLACE, DELETE, INCR, DECR, QUIT, FLUSH, GETQ, NOOP, VERSION = range(0x0C)
    GETK, GETKQ, APPEND, PREPEND, STAT, SETQ, ADDQ, REPLACEQ, DELETEQ, INCRQ = range(0x0C, 0x16)
    DECRQ, QUITQ, FLUSHQ, APPENDQ, PREPENDQ, VERBOSITY, TOUCH, GAT, GATQ = range(0x16, 0x1F)
    GATK, GATKQ = 0x23, 0x24


@attrs.frozen
class Request:
    opcode: int
    key: bytes = b""
    extras: bytes = b""
    value: bytes = attrs.field(default=b"", repr=lambda value: repr(value[:30]))
    cas: int | None = 0
    """`None` stands for the latest token that the server has returned for the key."""

    def encode(self, opaque: int = 7, latest_token: int = UNUSED_CAS_TOKEN) -> bytes:
        body = self.extras + self.key + self.value
        cas = latest_token if self.cas is None else self.cas
        return (
            HEADER.pack(0x80, self.opcode, len(self.key), len(self.extras), 0, 0, len(body), opaque, cas)
            + body
        )


@attrs.frozen
class Response:
    header: tuple[int, ...]
    """All fields except the body length and the CAS token."""
    has_token: bool
    body: bytes

    @property
    def key(self) -> bytes:
        return self.body[self.header[3] :][: self.header[2]]


class BinaryWire:
    """A connection that uses the binary protocol."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection((HOST, port), timeout=30)
        self._input = self._socket.makefile("rb")
        self._tokens: dict[bytes, int] = {}

    def exchange(self, request: Request) -> list[Response | None]:
        """Send a request and return its responses."""
        return self.send(
            request.encode(latest_token=self._tokens.get(request.key, UNUSED_CAS_TOKEN)), request.key
        )

    def send(self, frames: bytes, key: bytes = b"") -> list[Response | None]:
        """Send bytes and return the responses. A final `None` stands for a closed connection."""
        self._socket.sendall(frames + Request(Op.NOOP).encode(END_OPAQUE))
        responses: list[Response | None] = []
        while header := self._input.read(HEADER.size):
            *fields, body_bytes, opaque, cas = HEADER.unpack(header)
            if opaque == END_OPAQUE:
                return responses
            body = self._input.read(body_bytes)
            assert cas < 1 << 53
            if cas:
                self._tokens[key] = cas
            responses.append(
                Response(
                    (*fields, opaque), cas != 0, body.rstrip(b" ") if key in COUNTERS and fields[3] else body
                )
            )
        return [*responses, None]

    def close(self) -> None:
        self._input.close()
        self._socket.close()


Ports = tuple[int, int]
Wires = list[BinaryWire]


@pytest.fixture(scope="module")
def ports() -> Iterator[Ports]:
    program = shutil.which("memcached")
    if program is None:
        pytest.skip("memcached is not installed (Debian: apt install memcached)")
    with engine_ports() as (ours, _), memcached_port(program) as theirs:
        yield ours, theirs


@pytest.fixture
def wires(ports: Ports) -> Iterator[Wires]:
    with ExitStack() as stack:
        pair = [stack.enter_context(closing(BinaryWire(port))) for port in ports]
        for wire in pair:
            assert wire.exchange(Request(Op.FLUSHQ)) == []
        yield pair


def store(opcode: Op, key: bytes, value: bytes) -> Request:
    return Request(opcode, key, bytes(8), value)


def generated_request(rng: random.Random, values: Sequence[bytes] = VALUES) -> Request:
    """Generate a valid request whose responses do not depend on the server version."""
    key, counter = rng.choice(KEYS), rng.choice(COUNTERS)
    any_key = rng.choice((key, key, counter))
    value = rng.choice(values)
    # The last value exceeds 30 days, so it is a Unix timestamp, and in the past.
    exptime = struct.pack(">I", rng.choice((0, 0, 0, 1_000, 2_592_000, 2_592_001)))
    flags = struct.pack(">I", rng.choice((0, 1, 0xFFFF_FFFF)))
    cas = rng.choice((0, 0, 0, None, None, UNUSED_CAS_TOKEN))
    amounts = struct.pack(">QQ", rng.choice((0, 1, 70, 2**64 - 1)), rng.choice((0, 100, 2**63)))
    creation = rng.choice((exptime, b"\xff" * 4))
    return rng.choice(
        (
            *[Request(rng.choice((Op.GET, Op.GETQ, Op.GETK, Op.GETKQ)), any_key)] * 4,
            *[Request(rng.choice((Op.SET, Op.SETQ)), key, flags + exptime, value, cas)] * 4,
            *[
                Request(
                    rng.choice((Op.INCR, Op.INCRQ, Op.DECR, Op.DECRQ)), counter, amounts + creation, cas=cas
                )
            ]
            * 3,
            Request(rng.choice((Op.ADD, Op.ADDQ)), key, flags + exptime, value, cas),
            Request(rng.choice((Op.REPLACE, Op.REPLACEQ)), key, flags + exptime, value, cas),
            Request(rng.choice((Op.APPEND, Op.APPENDQ)), key, value=value[:9], cas=cas),
            Request(rng.choice((Op.PREPEND, Op.PREPENDQ)), key, value=value[:9], cas=cas),
            Request(rng.choice((Op.GAT, Op.GATQ, Op.GATK, Op.GATKQ)), any_key, exptime),
            Request(Op.TOUCH, any_key, exptime),
            Request(rng.choice((Op.DELETE, Op.DELETEQ)), any_key, cas=cas),
            Request(rng.choice((Op.NOOP, Op.VERBOSITY, 0x7F, Op.FLUSH))),
        )
    )


@pytest.mark.parametrize("seed", range(scaled(10)))
def test_generated_requests_get_identical_responses(wires: Wires, seed: int) -> None:
    rng = random.Random(seed)
    requests = [generated_request(rng) for _ in range(500)]
    for index, request in enumerate(requests):
        ours, theirs = (wire.exchange(request) for wire in wires)
        assert ours == theirs, [earlier for earlier in requests[: index + 1] if earlier.key == request.key][
            -8:
        ]


def test_edge_cases_get_identical_responses(wires: Wires) -> None:
    large, oversized, get = b"x" * 600_000, b"x" * 2_000_000, Request(Op.GET, b"k")
    for request in (
        *(store(Op.SET, b"k", large), get, Request(Op.APPEND, b"k", value=large)),
        *(Request(Op.PREPENDQ, b"k", value=oversized), store(Op.REPLACE, b"k", oversized), get),
        *(store(Op.SETQ, b"k", oversized), get),
        *(store(Op.SET, b"k", b"text"), Request(Op.INCRQ, b"k", bytes(20))),
        *(Request(Op.FLUSH, extras=struct.pack(">I", 1_000)), get, Request(Op.FLUSH, extras=bytes(4)), get),
        *(Request(Op.STAT, group) for group in (b"nosuch", b"reset", b"detail off", b"sizes")),
        Request(0x7F, value=oversized),
    ):
        ours, theirs = (wire.exchange(request) for wire in wires)
        assert ours == theirs, request


def test_pipelined_requests_get_identical_responses(wires: Wires) -> None:
    keys = [b"key:%d" % number for number in range(100)]
    requests = [store(Op.SETQ, key, key * 20) for key in keys[::2]] + [Request(Op.GETKQ, key) for key in keys]
    frames = b"".join(request.encode(opaque) for opaque, request in enumerate(requests))
    ours, theirs = (wire.send(frames) for wire in wires)
    assert ours == theirs
    assert len(ours) == 50


FINAL_FRAMES = {
    "quit": Request(Op.QUIT).encode(),
    "quiet quit": Request(Op.QUITQ).encode(),
    "wrong magic": b"\x81" + Request(Op.NOOP).encode()[1:],
    "key longer than body": HEADER.pack(0x80, Op.GET, 3, 0, 0, 0, 2, 7, 0) + b"key",
    "long key": Request(Op.GET, b"k" * 251).encode(),
    "no key": Request(Op.GETQ).encode(),
    "get with value": Request(Op.GET, b"k", value=b"v").encode(),
    "set without extras": Request(Op.SET, b"k", value=b"v").encode(),
    "append with extras": store(Op.APPEND, b"k", b"v").encode(),
    "delete with extras": Request(Op.DELETE, b"k", bytes(4)).encode(),
    "short increment": Request(Op.INCR, b"k", bytes(8)).encode(),
    "touch without extras": Request(Op.TOUCH, b"k").encode(),
    "flush with key": Request(Op.FLUSH, b"k").encode(),
    "version with key": Request(Op.VERSION, b"k").encode(),
}


@pytest.mark.parametrize("name", FINAL_FRAMES)
def test_quit_and_malformed_frames_close_the_connection_identically(wires: Wires, name: str) -> None:
    ours, theirs = (wire.send(FINAL_FRAMES[name]) for wire in wires)
    assert ours == theirs
    assert ours[-1] is None


def test_requests_are_counted_identically(wires: Wires) -> None:
    prefixes = (b"cmd_", b"get_hits", b"get_misses", b"touch_", b"delete_", b"incr_", b"decr_", b"cas_")

    def counters(wire: BinaryWire) -> list[bytes]:
        rng = random.Random(0)
        wire.exchange(Request(Op.STAT, b"reset"))
        for _ in range(300):
            wire.exchange(generated_request(rng))
        *stats, end = wire.exchange(Request(Op.STAT))
        assert end == Response((0x81, Op.STAT, 0, 0, 0, 0, 7), False, b"")
        return sorted(stat.body for stat in stats if stat and stat.key.startswith(prefixes))

    ours, theirs = map(counters, wires)
    assert ours == theirs


@pytest.mark.parametrize("protocol", ["-a", "-b"], ids=["text", "binary"])
def test_memccapable_passes(protocol: str) -> None:
    program = shutil.which("memccapable")
    if program is None:
        pytest.skip("memccapable is not installed (Debian: apt install libmemcached-tools)")
    with engine_ports() as (port, _):
        command = [program, "-h", HOST, "-p", str(port), "-t", "30", protocol]
        result = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "[pass]" in result.stdout


def test_client_over_the_connection_limit_gets_a_binary_error() -> None:
    engine = Engine(config={"maxclients": "1"})
    with closing(engine), socket.create_server((HOST, 0)) as listener:
        listener.setblocking(False)
        engine.hold_memcached_port(listener.fileno())
        engine.open_plain_port()
        address = listener.getsockname()
        with socket.create_connection(address), socket.create_connection(address) as refused:
            # The engine accepts connections only inside `turn`, so the request arrives before the accept.
            refused.sendall(Request(Op.VERSION).encode())

            def is_answered() -> bool:
                engine.turn(budget_us=1_000)
                return bool(select.select([refused], [], [], 0)[0])

            wait_until(is_answered, "the rejection response")
            message = b"max number of clients reached"
            assert (
                refused.recv(1_000)
                == HEADER.pack(0x81, Op.VERSION, 0, 0, 0, 0x86, len(message), 7, 0) + message
            )


def test_libmemcached_logs_in_with_sasl_plain() -> None:
    if not pylibmc.support_sasl:
        pytest.skip("pylibmc was built without SASL")
    with engine_ports(requirepass="secret") as (port, redis_port):
        address = [f"{HOST}:{port}"]
        assert pylibmc.Client(address, binary=True, username="default", password="secret").set("k", b"v")
        with pytest.raises(pylibmc.Error):
            pylibmc.Client(address, binary=True, username="default", password="wrong").set("k", b"other")
        with redis.Redis(HOST, redis_port, password="secret") as client:
            assert client.get("k") == b"v"

"""Compressed memcached items get the same replies as in memcached, and keep their CAS tokens."""

import random
from collections.abc import Iterator
from contextlib import closing

import attrs
import pytest
from differential import test_memcached as text
from differential import test_memcached_binary as binary
from differential.memcached_pair import MemcachedWire, engine_ports, memcached_port
from differential.wire import Wire
from support.compression import Compression, Records
from support.programs import require_program

RECORDS = Records("memcached")
VALUES = [b"abcd" * 10, *map(RECORDS.text, (500, 20_000, 100_000))]
SAMPLE_COUNT = 300
ROUNDS = 12
REQUESTS_PER_ROUND = 40
CHANGES = (Compression.rotate, Compression.switch_off_and_on)


@attrs.frozen
class Servers:
    """The memcached ports of a node and of memcached, and the node's compression."""

    ports: tuple[int, int]
    compression: Compression


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    require_program("memcached")
    settings = {"value-compression": "yes", "enable-debug-command": "yes"}
    with (
        engine_ports(None, **settings) as (ours, redis_port),
        memcached_port("memcached") as theirs,
        Wire(redis_port) as wire,
    ):
        yield Servers((ours, theirs), Compression(wire))


@pytest.fixture
def wires(servers: Servers) -> Iterator[list[MemcachedWire]]:
    """Text connections to both servers, which hold only samples for a dictionary."""
    samples = b"".join(store(b"sample:%d" % number, RECORDS.record()) for number in range(SAMPLE_COUNT))
    with closing(MemcachedWire(servers.ports[0])) as ours, closing(MemcachedWire(servers.ports[1])) as theirs:
        for wire in (ours, theirs):
            assert wire.exchange(b"flush_all\r\n" + samples) == b"OK\r\n"
        yield [ours, theirs]


def store(key: bytes, value: bytes) -> bytes:
    return b"set %s 5 0 %d noreply\r\n%s\r\n" % (key, len(value), value)


@pytest.mark.extended
def test_generated_text_and_meta_requests_get_identical_replies(
    servers: Servers, wires: list[MemcachedWire]
) -> None:
    rng, values = random.Random(0), [value.decode() for value in VALUES]
    for number in range(ROUNDS):
        for key in text.KEYS:
            request = store(key.encode(), rng.choice(VALUES))
            for wire in wires:
                wire.exchange(request)
        CHANGES[number % 2](servers.compression)
        assert servers.compression.compressed_count() == SAMPLE_COUNT + len(text.KEYS)
        for _ in range(REQUESTS_PER_ROUND):
            line = rng.choice((text.text_request, text.meta_request))(rng, values)
            if line != "flush_all":
                ours, theirs = (wire.exchange(line.encode() + b"\r\n") for wire in wires)
                assert ours == theirs, line[:100]


@pytest.mark.usefixtures("wires")
def test_generated_binary_requests_get_identical_responses(servers: Servers) -> None:
    rng = random.Random(0)
    with (
        closing(binary.BinaryWire(servers.ports[0])) as ours,
        closing(binary.BinaryWire(servers.ports[1])) as theirs,
    ):
        for number in range(ROUNDS):
            for key in binary.KEYS:
                request = binary.store(binary.Op.SET, key, rng.choice(VALUES))
                assert ours.exchange(request) == theirs.exchange(request)
            CHANGES[number % 2](servers.compression)
            assert servers.compression.compressed_count() == SAMPLE_COUNT + len(binary.KEYS)
            for _ in range(REQUESTS_PER_ROUND):
                if (request := binary.generated_request(rng, VALUES)).opcode != binary.Op.FLUSH:
                    assert ours.exchange(request) == theirs.exchange(request), request


def test_cas_tokens_and_item_state_survive_background_passes(
    servers: Servers, wires: list[MemcachedWire]
) -> None:
    wire, compression = wires[0], servers.compression
    keys = [b"key:%d" % len(value) for value in VALUES]

    def state(key: bytes) -> tuple[bytes, bytes]:
        return wire.exchange(b"mg %s c f h s u v\r\n" % key), wire.cas_token

    compression.switch_off()
    wire.exchange(b"".join(map(store, keys, VALUES, strict=False)))
    before = [state(key) for key in keys]
    for change in (Compression.switch_on, *CHANGES):
        change(compression)
        assert compression.compressed_count() == SAMPLE_COUNT + len(keys)
        assert [state(key) for key in keys] == before
    for key, (_, token) in zip(keys, before, strict=True):
        request = b"cas %s 0 0 1 %s\r\nx\r\n" % (key, token)
        assert wire.exchange(request * 2) == b"STORED\r\nEXISTS\r\n"

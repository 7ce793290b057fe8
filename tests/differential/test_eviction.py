"""With memory for the same number of keys, the hit rate under eviction is close to Valkey's."""

import bisect
import itertools
import random
from collections.abc import Iterator

import pytest
from differential.pair import Pair
from differential.wire import Wire

KEYS_COUNT = 10_000
CAPACITY_KEYS = 2_000
REQUESTS_COUNT = 60_000
BATCH = 20
VALUE = b"v" * 2_000
"""Large compared with the server's own transient memory use, which counts against the same limit."""
MARGIN = 0.02
"""How far our hit rate may fall below Valkey's. Both servers choose eviction victims randomly."""


def _trace(seed: int) -> list[bytes]:
    """Return a trace of key requests with a Zipf distribution (exponent 0.9)."""
    rng = random.Random(seed)
    sums = list(itertools.accumulate(1 / rank**0.9 for rank in range(1, KEYS_COUNT + 1)))
    return [b"key:%d" % bisect.bisect_left(sums, rng.random() * sums[-1]) for _ in range(REQUESTS_COUNT)]


def _used_bytes(wire: Wire) -> int:
    for line in wire.call(b"INFO", b"memory").text.splitlines():
        if line.startswith(b"used_memory:"):
            return int(line.split(b":")[1])
    raise AssertionError("INFO memory has no used_memory")


def _store(wire: Wire, keys: list[bytes]) -> None:
    for start in range(0, len(keys), BATCH):
        wire.exchange([(b"SET", key, VALUE) for key in keys[start : start + BATCH]])


@pytest.fixture
def limited(pair: Pair) -> Iterator[Pair]:
    """Flush both servers and set maxmemory to fit ``CAPACITY_KEYS`` keys. The limit is removed afterwards."""
    pair.reset()
    for server in pair.servers:
        with server.connect() as wire:
            before = _used_bytes(wire)
            _store(wire, [b"key:%d" % index for index in range(CAPACITY_KEYS)])
            wire.call(b"CONFIG", b"SET", b"maxmemory", b"%d" % _used_bytes(wire))
            assert _used_bytes(wire) > before
            wire.call(b"FLUSHALL", b"SYNC")
    yield pair
    # Flush synchronously: memory that awaits lazy freeing would inflate the next measured limit.
    settings = (b"maxmemory", b"0", b"maxmemory-policy", b"noeviction")
    for server in pair.servers:
        with server.connect() as wire:
            wire.exchange([(b"FLUSHALL", b"SYNC"), (b"CONFIG", b"SET", *settings)])


def _count_hits(wire: Wire, keys: list[bytes]) -> int:
    """Read the keys and return the number of hits. Missed keys are stored, as in a cache-aside client."""
    replies = wire.exchange([(b"GET", key) for key in keys])
    missed = [key for key, reply in zip(keys, replies, strict=True) if reply.is_null]
    wire.exchange([(b"SET", key, VALUE) for key in missed])
    return len(keys) - len(missed)


def _hit_rates(pair: Pair, policy: bytes, trace: list[bytes]) -> list[float]:
    """Replay the trace on both servers in lockstep, because LRU gets more accurate as a replay slows down."""
    hits = [0, 0]
    with pair.subject.connect() as ours, pair.oracle.connect() as theirs:
        for wire in (ours, theirs):
            wire.call(b"CONFIG", b"SET", b"maxmemory-policy", policy)
        for start in range(0, len(trace), BATCH):
            for index, wire in enumerate((ours, theirs)):
                hits[index] += _count_hits(wire, trace[start : start + BATCH])
    return [count / len(trace) for count in hits]


@pytest.mark.extended
@pytest.mark.parametrize(
    "policy",
    [
        b"allkeys-lru",
        b"allkeys-lfu",
        pytest.param(b"allkeys-random", marks=pytest.mark.extended("the same test with LRU and LFU")),
    ],
)
def test_hit_rate_is_close_to_that_of_valkey(limited: Pair, policy: bytes) -> None:
    trace = _trace(seed=1)
    ours, theirs = _hit_rates(limited, policy, trace)
    assert ours > theirs - MARGIN, f"hit rate is {ours:.3f}, but {theirs:.3f} with Valkey"

"""The hit rate of a full cache matches reference simulators of the same eviction policies."""

from collections.abc import Iterator
from statistics import mean

import pytest
import redis
from differential.server import Server
from support.tiers import RUN_ALL

from pycluster.bench.hitrate.failover import measure_failover
from pycluster.bench.hitrate.replay import (
    ServerCache,
    connect,
    measure_capacity,
    replay,
    reset_server,
    set_memory_limit,
)
from pycluster.bench.hitrate.traces import Trace, fixed_traces, session_traces
from pycluster.bench.wire import Connection

ENTRIES = 1_000
SCALE = 0.1
S3_FIFO = {
    "zipf-0.7": 41_542,
    "zipf-0.9": 62_863,
    "zipf-1.0": 72_808,
    "zipf-1.2": 88_075,
    "scans": 37_345,
    "loop": 29_700,
    "shifts": 64_502,
    "one-hits": 47_594,
    "bursts": 65_977,
}
"""Hit counts of libcachesim 0.3.5, from ``scripts/bench hitrate --quick --only S3-FIFO``."""
CAFFEINE = {"zipf-0.7": 42_293, "scans": 36_959, "bursts": 46_436}
"""Hit counts of Caffeine 3.2.3, from ``scripts/bench hitrate --quick --only Caffeine``."""


@pytest.fixture(scope="module")
def traces() -> list[Trace]:
    return list(fixed_traces(SCALE))


@pytest.fixture(scope="module")
def capacity_bytes(subject: Server, traces: list[Trace]) -> int:
    """The memory used by ``ENTRIES`` keys."""
    return measure_capacity(connect(subject.port), subject.port, traces[0], ENTRIES)


@pytest.fixture
def cache(subject: Server) -> Iterator[Connection]:
    """A connection to the node. The memory limit is removed after the test."""
    connection = connect(subject.port)
    yield connection
    reset_server(connection)


def _rates(
    cache: Connection, port: int, traces: list[Trace], capacity_bytes: int, policy: str
) -> list[float]:
    rates = []
    for trace in traces:
        reset_server(cache)
        set_memory_limit(cache, port, capacity_bytes, policy)
        rates.append(100 * replay(cache, trace) / len(trace.keys))
    return rates


@pytest.mark.extended
def test_s3fifo_hit_rate_matches_libcachesim(
    subject: Server, cache: Connection, traces: list[Trace], capacity_bytes: int
) -> None:
    traces = [trace for trace in traces if RUN_ALL or trace.name in ("zipf-0.7", "scans")]
    ours = _rates(cache, subject.port, traces, capacity_bytes, "allkeys-s3fifo")
    theirs = [100 * S3_FIFO[trace.name] / len(trace.keys) for trace in traces]
    by_trace = {trace.name: rates for trace, *rates in zip(traces, ours, theirs, strict=True)}
    assert mean(ours) > mean(theirs) - 1, by_trace
    assert all(one > other - 6 for one, other in zip(ours, theirs, strict=True)), by_trace


@pytest.mark.extended
def test_s3fifo_keeps_sessions_that_exact_lru_keeps(
    subject: Server, cache: Connection, capacity_bytes: int
) -> None:
    traces = list(session_traces(SCALE))
    ours = _rates(cache, subject.port, traces, capacity_bytes, "allkeys-s3fifo")
    # Every session returns before the cache is rewritten, so exact LRU misses only first requests.
    exact_lru = [100 * (1 - len(set(trace.keys)) / len(trace.keys)) for trace in traces]
    assert ours == pytest.approx(exact_lru, abs=1)


@pytest.mark.extended("test_s3fifo_hit_rate_matches_libcachesim")
def test_promoted_replica_keeps_most_of_the_hit_rate(traces: list[Trace]) -> None:
    (trace,) = (trace for trace in traces if trace.name == "zipf-1.0")
    old, new = measure_failover(ServerCache("pycluster", "allkeys-s3fifo"), trace, ENTRIES).values()
    assert old > 68
    # The usual loss is about 3 points. It varies with the hash seed.
    assert new > old - 7


@pytest.mark.extended
@pytest.mark.parametrize("policy", ["allkeys-s3fifo", "allkeys-wtinylfu"])
@pytest.mark.parametrize("command", ["SET {}", "HSET {} field", "RPUSH {}"])
def test_large_unread_values_do_not_evict_small_hot_keys(
    subject: Server, cache: Connection, policy: str, command: str
) -> None:
    reset_server(cache)
    set_memory_limit(cache, subject.port, 16 << 20, policy)
    hot_keys, misses = [f"used:{number}" for number in range(2_000)], 0
    with redis.Redis(port=subject.port) as client:
        client.mset(dict.fromkeys(hot_keys, "v" * 300))
        for iteration in range(100):
            for key, value in zip(hot_keys, client.mget(hot_keys), strict=True):
                if value is None:
                    misses += 1
                    client.set(key, "v" * 300)
            for number in range(5):
                client.execute_command(*command.format(f"once:{iteration}:{number}").split(), b"x" * 200_000)
    assert misses < 200


@pytest.mark.parametrize("policy", ["allkeys-s3fifo", "allkeys-wtinylfu"])
def test_new_small_keys_survive_in_a_cache_full_of_large_values(
    subject: Server, cache: Connection, policy: str
) -> None:
    reset_server(cache)
    set_memory_limit(cache, subject.port, 16 << 20, policy)
    sessions = [f"session:{number}" for number in range(2_000)]
    with redis.Redis(port=subject.port) as client:
        for number in range(700):
            client.set(f"page:{number}", b"p" * 30_000)
        for key in sessions:
            client.set(key, b"s" * 200)
        assert client.exists(*sessions) >= 1_900


@pytest.mark.extended
def test_wtinylfu_hit_rate_matches_caffeine(
    subject: Server, cache: Connection, traces: list[Trace], capacity_bytes: int
) -> None:
    traces = [trace for trace in traces if trace.name in CAFFEINE]
    ours = _rates(cache, subject.port, traces, capacity_bytes, "allkeys-wtinylfu")
    theirs = [100 * CAFFEINE[trace.name] / len(trace.keys) for trace in traces]
    by_trace = {trace.name: rates for trace, *rates in zip(traces, ours, theirs, strict=True)}
    assert mean(ours) > mean(theirs) - 1, by_trace

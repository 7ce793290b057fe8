"""Runner for writes of new keys to a full cache."""

import contextlib
from collections.abc import Iterator
from functools import partial

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.definitions.kinds.loads import FullCache
from pycluster.bench.fill import FILL_CONNECTIONS, FILL_PIPELINE
from pycluster.bench.runners.laps import Lap, alternate, connect_load
from pycluster.bench.runners.setup import Measurements, Setup

# Large enough that a random key almost never repeats, so every key is new.
KEY_RANGE = 1_000_000_000
KEY_BYTES = 16
PIPELINE = 16
LAPS_PER_FILL = 10
"""The empty cache has capacity for this many laps."""
PEER_POLICY = "allkeys-lru"
"""Peers run this policy, which is the baseline for every measured policy."""


@contextlib.contextmanager
def full_cache_laps(benchmark: FullCache, setup: Setup) -> Iterator[Lap]:
    """Compare writes of new keys to an empty cache and to a cache that has been filled about twice over."""
    policy = benchmark.policy if setup.kind.name == "pycluster" else PEER_POLICY
    limit_bytes = benchmark.maxmemory_bytes
    # Few enough keys to fit without eviction, whatever the server's per-key overhead.
    ops = limit_bytes // (2 * (KEY_BYTES + benchmark.value_size))
    options = ("--maxmemory", str(limit_bytes), "--maxmemory-policy", policy)
    connect = partial(
        connect_load, keys=KEY_RANGE, key_size=KEY_BYTES, value_size=benchmark.value_size, reads=0
    )
    with setup.server(*options) as empty, setup.server(*options) as full:
        with pinned_to_core(setup.cores.load):
            connect(
                full.port, [], ops=3 * ops, connections=FILL_CONNECTIONS, pipeline=FILL_PIPELINE, seed=2
            )()
        sides = [
            connect(each.port, [each], ops=ops // LAPS_PER_FILL, pipeline=PIPELINE) for each in (empty, full)
        ]

        def lap(turn: int) -> Measurements:
            empty_us, full_us = (result["cpu per op"] for result in alternate(turn, *sides))
            return {"cpu per op": full_us, "cpu relative to an empty cache": full_us / empty_us}

        yield lap

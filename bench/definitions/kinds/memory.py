"""Benchmark types that measure the memory usage and the eviction of a standalone server."""

from typing import Literal, TypeAlias

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark, PyclusterBenchmark

Structure: TypeAlias = Literal["hash", "set", "sorted-set", "list"]


@attrs.frozen(kw_only=True)
class MemoryPerKey(Benchmark):
    """RSS growth per key, excluding key and value, when a fresh server is filled with distinct keys."""

    keys: int
    key_size: int
    value_size: int
    expire_s: int | None = None
    keys_quick: int = 100_000


@attrs.frozen(kw_only=True)
class IdleNode(Benchmark):
    """Memory and CPU usage of a freshly started, idle server."""

    idle_s: float = 5.0
    idle_quick_s: float = 1.0


@attrs.frozen(kw_only=True)
class CollectionMemory(Benchmark):
    """RSS growth per member, excluding the payload, when a fresh server is filled with collections.

    There are ``keys`` collections of ``members`` members each. The payload is the key plus its members:
    7-byte fields with 16-byte values in a hash, otherwise 16-byte members, plus an 8-byte score in a sorted
    set. With ``per_key``, the growth is reported per key instead.
    """

    structure: Structure
    keys: int
    members: int
    per_key: bool = False
    shrink_quick: int = 10


@attrs.frozen(kw_only=True)
class MemcachedItems(Benchmark):
    """Number of items retained after memcached clients store three times the cache's capacity.

    Keys have 30 bytes. Value sizes are log-uniform between 50 B and 4 KiB.
    """

    memory_mb: int = 256
    memory_mb_quick: int = 128


@attrs.frozen(kw_only=True)
class MemcachedHits(Benchmark):
    """Hit rate of memcached clients on Zipf 1.0 with scans. Each miss stores a 1000 B value."""

    memory_mb: int = 32
    memory_mb_quick: int = 8


@attrs.frozen(kw_only=True)
class MemoryChurn(Benchmark):
    """Fragmentation (RSS divided by used memory) after value sizes change while the total size stays
    constant.
    """

    bytes: int = 100_000_000
    bytes_quick: int = 20_000_000
    rounds: int = 24


@attrs.frozen(kw_only=True)
class FilterAccuracy(PyclusterBenchmark):
    """Memory and false-positive rate of a Bloom filter at its capacity."""


@attrs.frozen(kw_only=True)
class EvictionAdvice(PyclusterBenchmark):
    """Error of the hit rate that `INFO advice` predicts for another policy. Measured over the second half of
    a trace.
    """

    keys: int = 640_000
    value_size: int = 4_000
    requests: int = 3_000_000
    requests_quick: int = 800_000
    maxmemory_bytes: int = 256 << 20


@attrs.frozen(kw_only=True)
class WriteStorm(Benchmark):
    """Many clients each write several large values to a cache that is full of small values."""

    maxmemory_bytes: int = 256 << 20
    clients: int = 100
    size_bytes: int = 1 << 20
    values: int = 10
    values_quick: int = 2

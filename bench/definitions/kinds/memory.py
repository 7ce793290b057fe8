"""Benchmark types that measure the memory usage of a standalone server."""

from typing import Literal

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark, PyclusterBenchmark

type Structure = Literal["hash", "set", "sorted-set", "list"]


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
class FilterAccuracy(PyclusterBenchmark):
    """Memory and false-positive rate of a Bloom filter at its capacity."""

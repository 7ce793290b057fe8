"""Benchmark types for persistence and replication."""

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark, PyclusterBenchmark


@attrs.frozen(kw_only=True)
class Dataset:
    """The data loaded before a persistence or replication benchmark. All values are distinct.

    String keys have 16 or 24 bytes. Hashes have ten 7-byte fields with 16-byte values. Sorted sets have a
    hundred 16-byte members.
    """

    strings_100: int = 1_000_000
    strings_1k: int = 1_200_000
    hashes: int = 1_000_000
    sorted_sets: int = 100_000
    shrink_quick: int = 20


@attrs.frozen(kw_only=True)
class SaveAndLoad(Benchmark):
    """BGSAVE of a filled server while one client sends GETs, then a restart from that snapshot."""

    dataset: Dataset = Dataset()


@attrs.frozen(kw_only=True)
class SyncReplication(PyclusterBenchmark):
    """SET throughput with 50 clients and one replica: synchronous relative to asynchronous replication."""


@attrs.frozen(kw_only=True)
class ReplicaCost(Benchmark):
    """SET of 100 B from 50 clients at pipeline 16, alternating between primaries with and without a
    replica.
    """

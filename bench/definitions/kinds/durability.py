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
class SaveUnderWrites(Benchmark):
    """Peak extra memory during a BGSAVE while redis-benchmark overwrites random keys."""

    keys: int = 2_000_000
    keys_quick: int = 100_000
    value_size: int = 1_024


@attrs.frozen(kw_only=True)
class FullSync(Benchmark):
    """Time until the link of a new replica is up. The replica runs the same software, on the load core."""

    dataset: Dataset = Dataset()


@attrs.frozen(kw_only=True)
class SyncReplication(PyclusterBenchmark):
    """SET throughput with 50 clients and one replica: synchronous relative to asynchronous replication."""


@attrs.frozen(kw_only=True)
class Backup(Benchmark):
    """``pycluster backup`` of a filled server while one client sends GETs. The peer runs BGSAVE instead."""

    dataset: Dataset = Dataset()


@attrs.frozen(kw_only=True)
class ReplicaCost(Benchmark):
    """SET of 100 B from 50 clients at pipeline 16, alternating between primaries with and without a
    replica.
    """

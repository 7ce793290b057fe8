"""Benchmark types that measure how long the clients of a standalone server wait."""

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark, PyclusterBenchmark
from pycluster.bench.definitions.kinds.memory import Structure


@attrs.frozen(kw_only=True)
class ServerStart(Benchmark):
    """Time from process start to the first PONG. We run `pycluster-server`."""

    laps: int = 2


@attrs.frozen(kw_only=True)
class CollectionStall(Benchmark):
    """Maximum latency of a second client while a large collection grows, shrinks and is deleted.

    With ``is_control``, the same number of writes goes to a few members only, which shows how much of the
    latency is caused by the machine.
    """

    structure: Structure
    huge_pages: bool = True
    is_control: bool = False
    members: int = 10_000_000
    members_quick: int = 200_000


@attrs.frozen(kw_only=True)
class ExpiryStorm(Benchmark):
    """Many keys expire in the same second while another client sends GETs continuously."""

    keys: int = 1_000_000
    keys_quick: int = 100_000


@attrs.frozen(kw_only=True)
class FilterStall(PyclusterBenchmark):
    """Longest wait of a client while a large Bloom filter is saved or sent to a replica."""

    megabytes: int = 500
    megabytes_quick: int = 50

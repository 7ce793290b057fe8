"""The rows of ``scripts/bench summary`` and ``scripts/bench report``.

They are in order of importance, so that a time budget omits the last ones.
"""

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.cluster import Failover
from pycluster.bench.definitions.ports import PORTS_BENCHMARKS

HEADLINE_ROWS = ("get-100-p16", "set-100-p16", "get-100-p1", "get-100-p1-c500", "set-100-p1")
RELEASE_RATIO_MAX = 1.02
"""The floor for the cost of every row, relative to the last release."""


@attrs.frozen(kw_only=True)
class Stage:
    """Rows that run with the same peers and number of rounds.

    Attributes:
        rounds: None means the default number.
        products_max: Other commits always take part. Of the remaining peers that can run a row, only this
            many do, or all of them if it is None.
        faults: The number of faults per round of a `Failover` row. None means the row's own number.
    """

    rows: tuple[str, ...]
    rounds: int | None = None
    products_max: int | None = None
    faults: int | None = None

    def adjust(self, benchmark: Benchmark) -> Benchmark:
        """Return the benchmark with this stage's number of faults."""
        if self.faults is not None and isinstance(benchmark, Failover):
            return attrs.evolve(benchmark, times=self.faults)
        return benchmark


def _stage(rows: str, *, rounds: int | None = None, products_max: int = 1) -> Stage:
    return Stage(rows=tuple(rows.split()), rounds=rounds, products_max=products_max)


SUMMARY_STAGES = (
    Stage(rows=tuple(benchmark.name for benchmark in PORTS_BENCHMARKS)),
    Stage(rows=HEADLINE_ROWS, rounds=6),
    _stage("memory-16-8 memory-32-100-expiry memory-50-1k", rounds=1),
    Stage(rows=("failover-kill", "failover-stop", "failover-handover"), rounds=1, faults=3),
    _stage("hset-p16 zadd-p16 evalsha-p16 tracking evicting-s3fifo set-always server-start", rounds=6),
    _stage("idle memory-hash memory-sorted-set memory-set memory-list", rounds=1),
    _stage("slot-move expiry-storm save-load", rounds=1),
)
"""The rows of the generated tables in docs/benchmarks.md, with few enough rounds to take 30 minutes."""

REPORT_STAGES = (
    Stage(rows=HEADLINE_ROWS, rounds=12),
    _stage("open-20k memcached-set-p1 tls-set-100-p16 server-start set-full-lru"),
    _stage("plain-relay slot-move", rounds=6, products_max=0),
    _stage("hset-p16 zadd-p16 evalsha-p16 get-1k-p16 set-1k-p16 hgetall-10"),
    _stage("evicting-s3fifo set-replica-p16 memcached-get-p16 tls-get-100-p16"),
    _stage("sadd-p16 lpush-p16 incr-p16 lrange-100 zrange-100 xadd multi-5 publish-100 lock get-acl-p16"),
    _stage("tracking open-40k memcached-get-p1 memcached-set-p16 plain-get plain-set set-everysec-p16"),
    _stage("set-always acknowledged replica-cost open-60k memcached-mg-p16 memcached-ms-p16"),
    _stage("tls-get-100-p1 tls-set-100-p1 tls-get-1k-p16 tls-set-1k-p16 evicting-lru evicting-wtinylfu"),
    _stage("set-full-s3fifo set-full-lfu set-full-wtinylfu publish-across"),
    _stage("memory-50-1k memory-16-8 memory-32-100-expiry idle up-6"),
)

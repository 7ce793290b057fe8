"""Benchmark types for the cache calls of an application that uses the README's cluster."""

from typing import Literal

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark, PyclusterBenchmark

type Call = Literal["get", "set", "get_many", "aget", "cache_page"]

CLUSTER_CACHE, TCP, NEAR_CACHE = "ClusterCache", "ClusterCache over TCP", "ClusterCache with near cache"
CACHE_PORT, PYLIBMC, LOCMEM = "RedisCache at the cache port", "pylibmc", "LocMemCache"
BACKENDS = (CLUSTER_CACHE, TCP, NEAR_CACHE, CACHE_PORT, PYLIBMC, LOCMEM)
"""The backends of the subject. Each is compared with Django's `RedisCache` at the peer."""
RATIOS = ((CLUSTER_CACHE, PYLIBMC), (TCP, PYLIBMC), (NEAR_CACHE, LOCMEM))
"""The pairs of backends that are also compared with each other."""
HIT_CPU, HIT_RATIO = "client's cpu", "relative to a GET"


def time_metric_name(backend: str) -> str:
    """Return the name of the metric for the time per call with one of the `BACKENDS`."""
    return f"time, {backend}"


def ratio_metric_name(backend: str, reference: str) -> str:
    """Return the name of the metric for one of the `RATIOS`."""
    return f"{backend}, relative to {reference}"


@attrs.frozen(kw_only=True)
class DjangoCall(Benchmark):
    """The time of a cache call with each backend, in one gunicorn worker. Nothing is pinned."""

    extra: bool = True
    rounds: int = 6
    call: Call
    lap_s: float = 0.03


@attrs.frozen(kw_only=True)
class CachedHit(PyclusterBenchmark):
    """The client's CPU time for a hit of a ``@cached`` function, and its ratio to that of a GET."""

    extra: bool = True
    laps: int = 1
    rounds: int = 6
    calls: int = 2_000


ApplicationLoad = DjangoCall | CachedHit

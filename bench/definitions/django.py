"""Benchmarks of Django's cache API and of cached functions."""

from collections.abc import Mapping

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.django import (
    BACKENDS,
    CLUSTER_CACHE,
    HIT_CPU,
    HIT_RATIO,
    NEAR_CACHE,
    RATIOS,
    CachedHit,
    Call,
    DjangoCall,
    ratio_metric_name,
    time_metric_name,
)
from pycluster.bench.definitions.kinds.metrics import Metric, absolute


def _call(call: Call, title: str, limits: Mapping[str, tuple[float, float]]) -> DjangoCall:
    """Define a row. ``limits`` has the floor and the target of a backend's ratio in `RATIOS`."""
    times = (Metric(name=time_metric_name(backend), unit="us") for backend in BACKENDS)
    ratios = (
        absolute(ratio_metric_name(backend, reference), "x", *limits.get(backend, (None, None)))
        for backend, reference in RATIOS
    )
    figures = tuple(attrs.evolve(each, is_documented=True) for each in (*times, *ratios))
    return DjangoCall(name=f"django-{call.replace('_', '-')}", title=title, figures=figures, call=call)


DJANGO_BENCHMARKS: tuple[Benchmark, ...] = (
    _call("get", "cache.get of a pickled dict of 300 B", {CLUSTER_CACHE: (1.0, 0.8), NEAR_CACHE: (1.5, 1.0)}),
    _call("set", "cache.set of a pickled dict of 300 B", {CLUSTER_CACHE: (1.3, 1.0)}),
    _call("get_many", "cache.get_many of 20 keys", {CLUSTER_CACHE: (1.25, 1.0)}),
    _call("aget", "cache.aget in one asyncio task", {CLUSTER_CACHE: (0.3, 0.25)}),
    _call("cache_page", "HTTP request to gunicorn for a cached page of 2 kB", {}),
    CachedHit(
        name="cached-hit",
        title="untagged @cached hit of the Python client",
        figures=(absolute(HIT_RATIO, "x", 1.5, 1.5), Metric(name=HIT_CPU, unit="us", is_documented=True)),
    ),
)

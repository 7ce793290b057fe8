"""Laps of Django's cache calls and of a cached function's hits."""

import json
import subprocess
import time
from functools import partial

from pycluster.bench.definitions.kinds.django import (
    HIT_CPU,
    HIT_RATIO,
    NEAR_CACHE,
    RATIOS,
    CachedHit,
    DjangoCall,
    ratio_metric_name,
    time_metric_name,
)
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.cluster.ports import Deployment
from pycluster.bench.runners.django.calls import CALLS
from pycluster.bench.runners.django.site import Site
from pycluster.bench.runners.laps import alternate
from pycluster.bench.runners.setup import Measurements
from pycluster.bench.servers import ServerKind

LEAD_IN_S = 0.005
"""Unmeasured requests before each lap of a cached page."""
LEAD_IN_LAPS = 3
"""Unmeasured laps before each lap of a call, which make its keys hot for the near cache."""
_HIT_PROGRAM = (
    "import json; from pycluster.bench.clients.hits import hit_cpu_us; "
    "print(json.dumps(hit_cpu_us(('127.0.0.1', {port}), ('get', 'untagged'), {calls})))"
)


def django_lap(benchmark: DjangoCall, site: Site, turn: int) -> Measurements:
    """Measure the call with each of the site's caches in turn."""

    def measure(alias: str) -> float:
        if benchmark.call == "cache_page":
            _page_time_us(site, alias, LEAD_IN_S)
            return _page_time_us(site, alias, benchmark.lap_s)
        is_async = benchmark.call == "aget"
        run = partial(site.lap, alias, CALLS["get" if is_async else benchmark.call], is_async=is_async)
        for _ in range(LEAD_IN_LAPS if alias == site.aliases.get(NEAR_CACHE) else 0):
            run()
        return run().elapsed_us

    aliases = list(dict.fromkeys(site.aliases.values()))
    by_alias = dict(zip(aliases, alternate(turn, *(partial(measure, each) for each in aliases)), strict=True))
    times = {backend: by_alias[alias] for backend, alias in site.aliases.items()}
    measurements = {time_metric_name(backend): time_us for backend, time_us in times.items()}
    for backend, reference in RATIOS:
        if backend in times and site.aliases[backend] != site.aliases[reference]:
            measurements[ratio_metric_name(backend, reference)] = times[backend] / times[reference]
    return measurements


def cached_hit_lap(
    benchmark: CachedHit, kind: ServerKind, deployment: Deployment, _turn: int
) -> Measurements:
    """Run the load of ``client-hit-untagged`` in a new process, with the client of ``kind``."""
    program = _HIT_PROGRAM.format(port=deployment.ports["node port"], calls=benchmark.calls)
    done = subprocess.run([kind.interpreter, "-c", program], capture_output=True, text=True, check=False)
    if done.returncode:
        raise BenchError(f"the client of {benchmark.name} failed: {done.stderr.strip()}")
    cpu_us = json.loads(done.stdout)
    return {HIT_CPU: cpu_us["untagged"], HIT_RATIO: cpu_us["untagged"] / cpu_us["get"]}


def _page_time_us(site: Site, alias: str, duration_s: float) -> float:
    path = f"page/{alias}"
    cached = site.get(path)
    start, requests, elapsed_s = time.monotonic(), 0, 0.0
    while elapsed_s < duration_s:
        if site.get(path) != cached:
            raise BenchError(f"/{path} was rendered again instead of being served from the cache")
        requests, elapsed_s = requests + 1, time.monotonic() - start
    return elapsed_s / requests * 1e6

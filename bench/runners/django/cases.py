"""The cases of ``scripts/bench django``, and their measurement in alternating laps."""

import asyncio
import itertools
import json
import statistics
import time
from collections.abc import Iterator, Mapping, Sequence

import attrs

from pycluster.bench import processes
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.django.backends import OURS, PYLIBMC, REDIS, VCACHE, cache_alias
from pycluster.bench.runners.django.calls import CALLS
from pycluster.bench.runners.django.site import Site, Times
from pycluster.bench.servers import WAIT_TIMEOUT_S

STEADY, PAUSE, THREADS, RESTRICTED = VARIANTS = ("steady", "pause", "threads", "restricted")
TASKS, ASGI, WSGI = LOADS = ("tasks", "asgi", "wsgi")
IMPORT, FIRST_CALL = STARTUPS = ("import", "first-call")
PAUSE_S, THREAD_COUNT, CONCURRENCY = 0.055, 8, 200
REQUESTS_PER_CONNECTION, WSGI_REQUESTS = 2, 40
BASELINE = "baseline"
RECONNECTING_LAPS = 1
"""The laps of `RedisCache` in a concurrent load. It connects for each request, so a lap takes seconds."""


@attrs.frozen
class Case:
    """One of the `CALLS`, `LOADS` or `STARTUPS`, under one set of conditions."""

    name: str
    variant: str
    is_async: bool
    has_tls: bool

    def __str__(self) -> str:
        form, transport = "async" if self.is_async else "blocking", "TLS" if self.has_tls else "TCP"
        return f"{self.name}, {form}, {transport}, {self.variant}"

    @property
    def peers(self) -> tuple[str, ...]:
        """The other backends. memcached runs without TLS and users."""
        if self.name in STARTUPS:
            return (REDIS,)
        has_pylibmc = self.name == "get" and not self.has_tls and self.variant != RESTRICTED
        return (REDIS, VCACHE, PYLIBMC) if has_pylibmc else (REDIS, VCACHE)


@attrs.frozen
class Result:
    """The laps of a case, by backend."""

    laps: Mapping[str, Sequence[Times]]

    def median(self, backend: str) -> Times:
        """Return the median times of a backend."""
        return Times(*map(statistics.median, zip(*self.laps[backend], strict=True)))

    def ratio(self, peer: str, *, of_cpu: bool = False) -> float:
        """Return the median ratio of pycluster's time to that of ``peer`` in the same turn."""
        return statistics.median(
            ours.cpu_us / theirs.cpu_us if of_cpu else ours.elapsed_us / theirs.elapsed_us
            for ours, theirs in zip(self.laps[OURS], itertools.cycle(self.laps[peer]))
        )


def all_cases() -> Iterator[Case]:
    """Yield every meaningful combination."""
    for case in itertools.starmap(Case, itertools.product(CALLS, VARIANTS, (False, True), (False, True))):
        # Threads would clear each other's keys, and the peers' FLUSHDB is denied to the restricted user.
        if case.name == "clear" and case.variant in (THREADS, RESTRICTED):
            continue
        if not (case.is_async and case.variant == THREADS):
            yield case
    for name, has_tls in itertools.product(LOADS, (False, True)):
        yield Case(name, STEADY, is_async=True, has_tls=has_tls)
    yield Case(IMPORT, STEADY, is_async=False, has_tls=False)
    for is_async, has_tls in itertools.product((False, True), repeat=2):
        yield Case(FIRST_CALL, STEADY, is_async, has_tls)


def measure(case: Case, site: Site, lap_count: int, baseline: Site | None = None) -> Result:
    """Run a warm-up and ``lap_count`` laps with each backend. Raises `BenchError`.

    ``baseline`` is a site with another commit's client, which replaces the peers.
    """
    is_load = case.name in LOADS
    run = _load_lap if is_load else _call_lap
    sites = {OURS: site, BASELINE: baseline} if baseline else dict.fromkeys((OURS, *case.peers), site)
    laps: dict[str, list[Times]] = {backend: [] for backend in sites}
    order = list(laps)
    if is_load:
        site.get("fill")
    for turn in range(-1, lap_count):
        order.append(order.pop(0))
        for backend in order:
            if case.name in (TASKS, ASGI) and backend == REDIS and turn not in range(RECONNECTING_LAPS):
                continue
            name = OURS if backend == BASELINE else backend
            alias = cache_alias(name, has_tls=case.has_tls, is_restricted=case.variant == RESTRICTED)
            if turn >= 0:
                laps[backend].append(run(case, sites[backend], alias))
            else:  # a single call after a pause would not connect to every shard
                run(
                    attrs.evolve(case, variant=STEADY) if case.variant == PAUSE else case,
                    sites[backend],
                    alias,
                )
    return Result(laps)


def _call_lap(case: Case, site: Site, alias: str) -> Times:
    call = CALLS[case.name]
    if case.variant == PAUSE:
        return site.lap(alias, attrs.evolve(call, count=1), is_async=case.is_async, pause_s=PAUSE_S)
    if case.variant == THREADS:
        return site.lap(alias, attrs.evolve(call, count=call.count // 2), threads=THREAD_COUNT)
    return site.lap(alias, call, is_async=case.is_async)


def _load_lap(case: Case, site: Site, alias: str) -> Times:
    site.get("collect")
    if case.name == TASKS:
        return Times(**json.loads(site.get(f"tasks/{alias}/{CONCURRENCY}")))
    site.get(f"mixed/{alias}/0")  # connects before the measurement
    if case.name == WSGI:
        return _wsgi_lap(site, alias)
    try:
        return asyncio.run(asyncio.wait_for(_http_lap(site, alias), WAIT_TIMEOUT_S))
    except (OSError, EOFError) as exc:
        raise BenchError(f"a connection to the ASGI site failed with {alias}: {exc!r}") from exc


def _wsgi_lap(site: Site, alias: str) -> Times:
    """Request an async view, for which Django creates an event loop and a thread each time."""
    cpu_start_s, start_s = float(site.get("cpu")), time.perf_counter()
    for number in range(WSGI_REQUESTS):
        site.get(f"mixed/{alias}/{number}")
    elapsed_s, cpu_s = time.perf_counter() - start_s, float(site.get("cpu")) - cpu_start_s
    return Times(elapsed_s * 1e6 / WSGI_REQUESTS, cpu_s * 1e6 / WSGI_REQUESTS)


async def _http_lap(site: Site, alias: str) -> Times:
    async def request(number: int) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", site.port)
        try:
            for _ in range(REQUESTS_PER_CONNECTION):
                writer.write(f"GET /mixed/{alias}/{number} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())
                if not (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 204"):
                    raise site.failure(f"mixed/{alias}")
        finally:
            writer.close()

    cpu_start_ns, start_s = processes.cpu_ns(site.pid), time.perf_counter()
    await asyncio.gather(*map(request, range(CONCURRENCY)))
    elapsed_s, cpu_ns = time.perf_counter() - start_s, processes.cpu_ns(site.pid) - cpu_start_ns
    count = CONCURRENCY * REQUESTS_PER_CONNECTION
    return Times(elapsed_s * 1e6 / count, cpu_ns / 1e3 / count)

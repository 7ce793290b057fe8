"""Judges the results of ``scripts/bench django``, and renders their tables."""

import math
import statistics
from collections.abc import Callable, Mapping

from pycluster.bench.results import Verdict, format_number, judge, markdown_table
from pycluster.bench.runners.django.backends import OURS, PYLIBMC, REDIS, VCACHE
from pycluster.bench.runners.django.calls import CALLS
from pycluster.bench.runners.django.cases import (
    ASGI,
    BASELINE,
    CONCURRENCY,
    FIRST_CALL,
    IMPORT,
    PAUSE,
    PAUSE_S,
    RESTRICTED,
    STEADY,
    TASKS,
    THREAD_COUNT,
    THREADS,
    WSGI,
    Case,
    Result,
)

type Results = Mapping[Case, Result]

BLOCK = "django-methods"
FLOORS = {REDIS: 0.9, VCACHE: 1.25, PYLIBMC: 1.0}
FLOOR_EXCEPTIONS = {
    ("delete_many", REDIS): 1.2,
    ("delete_many", VCACHE): 1.5,
    ("clear", VCACHE): 3.0,
    ("clear", REDIS): 3.0,
    (IMPORT, REDIS): 1.25,
    (FIRST_CALL, REDIS): math.inf,
}
TARGETS = {REDIS: 0.5, VCACHE: 0.8, PYLIBMC: 0.8}
_PEERS = {REDIS: "`RedisCache`", VCACHE: "django-vcache"}
_LOADS = {
    ASGI: f"ASGI site, {CONCURRENCY} connections",
    TASKS: f"{CONCURRENCY} tasks, without HTTP",
    WSGI: "Async view under WSGI",
}
_VARIANTS = {
    STEADY: "Consecutive calls",
    PAUSE: f"After a pause of {PAUSE_S * 1_000:.0f} ms",
    THREADS: f"{THREAD_COUNT} threads",
    RESTRICTED: "Restricted user",
}


def verdict(case: Case, result: Result, peer: str) -> Verdict:
    """Return the best limit that the elapsed time meets, relative to ``peer``."""
    return judge(result.ratio(peer), FLOOR_EXCEPTIONS.get((case.name, peer), FLOORS[peer]), TARGETS[peer])


def format_result(case: Case, result: Result) -> str:
    """Format a case as one line, with the client's CPU time in parentheses."""
    ours = result.median(OURS)
    ratios = (
        f"{peer} {result.ratio(peer):.2f}x (CPU {result.ratio(peer, of_cpu=True):.2f}x) "
        f"{verdict(case, result, peer):6}"
        for peer in case.peers
    )
    return f"{case!s:43}{ours.elapsed_us:6.0f} us (CPU {ours.cpu_us:4.0f})  {'  '.join(ratios)}".rstrip()


def format_change(case: Case, result: Result, baseline_name: str) -> str:
    """Format a comparison with another commit as one line."""
    ours = result.median(OURS)
    ratios = f"{result.ratio(BASELINE):.2f}x (CPU {result.ratio(BASELINE, of_cpu=True):.2f}x)"
    return f"{case!s:43}{ours.elapsed_us:6.0f} us (CPU {ours.cpu_us:4.0f})  {baseline_name} {ratios}"


def render(results: Results) -> str:
    """Render the results of all cases for the documentation."""
    get = results[Case("get", STEADY, is_async=False, has_tls=False)]
    pylibmc = f"Without TLS, `get` takes {get.ratio(PYLIBMC):.2f}x the time of pylibmc with memcached."
    notes = f"{pylibmc} {_describe_startup(results)}"
    return "\n\n".join((_calls_table(results), notes, _variants_table(results), _loads_table(results)))


def _describe_startup(results: Results) -> str:
    def cell(name: str, is_async: bool) -> str:
        result = results[Case(name, STEADY, is_async, has_tls=False)]
        return f"{result.median(OURS).elapsed_us / 1_000:.0f} ms ({result.ratio(REDIS):.2f}x)"

    return (
        "Compared with `RedisCache` and redis-py, a new process imports the backend in "
        f"{cell(IMPORT, False)}, and completes its first `get` after {cell(FIRST_CALL, False)}, "
        f"or its first `aget` after {cell(FIRST_CALL, True)}."
    )


def _calls_table(results: Results) -> str:
    def cells(name: str, is_async: bool) -> list[str]:
        both = [results[Case(name, STEADY, is_async, has_tls)] for has_tls in (False, True)]
        times = " / ".join(f"{each.median(OURS).elapsed_us:,.0f}" for each in both)
        return [times, *(" / ".join(f"{each.ratio(peer):.2f}x" for each in both) for peer in _PEERS)]

    lines = [
        [f"`{call.method}`{call.detail}", *cells(name, False), *cells(name, True)]
        for name, call in CALLS.items()
    ]
    ratios = [f"Ratio to {title}" for title in _PEERS.values()]
    return markdown_table(["Call", "Blocking, us", *ratios, "Async, us", *ratios], lines, text_columns=1)


def _variants_table(results: Results) -> str:
    def cell(variant: str, peer: str, summarize: Callable[[list[float]], float]) -> str:
        cases = [
            each for each in results if each.variant == variant and each.name in CALLS.keys() - {"clear"}
        ]
        both = ([results[each].ratio(peer) for each in cases if each.has_tls == tls] for tls in (False, True))
        return " / ".join(f"{summarize(ratios):.2f}x" for ratios in both)

    lines = [
        [
            label,
            *(
                text
                for peer in _PEERS
                for text in (cell(name, peer, statistics.median), cell(name, peer, max))
            ),
        ]
        for name, label in _VARIANTS.items()
    ]
    headings = (text for title in _PEERS.values() for text in (f"Median ratio to {title}", "Worst"))
    return markdown_table(["All calls except `clear`", *headings], lines, text_columns=1)


def _loads_table(results: Results) -> str:
    def cell(name: str, backend: str) -> str:
        both = (results[Case(name, STEADY, True, has_tls)] for has_tls in (False, True))
        return " / ".join(format_number(1e6 / each.median(backend).elapsed_us) for each in both)

    lines = [[label, *(cell(name, each) for each in (OURS, *_PEERS))] for name, label in _LOADS.items()]
    return markdown_table(["Requests per second", OURS, *_PEERS.values()], lines, text_columns=1)

from django.core.cache.backends.base import BaseCache

from pycluster.bench import pages
from pycluster.bench.runners.django import report
from pycluster.bench.runners.django.backends import OURS, PYLIBMC, REDIS, VCACHE
from pycluster.bench.runners.django.calls import CALLS
from pycluster.bench.runners.django.cases import STEADY, Case, Result, all_cases
from pycluster.bench.runners.django.site import Times
from pycluster.bench.servers import REPOSITORY_ROOT


def result(elapsed_us: float) -> Result:
    times_us = {OURS: elapsed_us, REDIS: 200, VCACHE: 100, PYLIBMC: 80}
    return Result({backend: [Times(each, cpu_us=1)] for backend, each in times_us.items()})


def test_every_method_that_sends_commands_is_measured() -> None:
    methods = {name for name in vars(BaseCache) if hasattr(BaseCache, f"a{name}")}
    assert {call.method for call in CALLS.values()} == methods - {"close"}


def test_delete_many_has_its_own_floor() -> None:
    cases = (Case(name, STEADY, is_async=False, has_tls=False) for name in ("delete", "delete_many"))
    assert [report.verdict(case, result(220), REDIS) for case in cases] == ["missed", "floor"]


def test_page_shows_each_call_without_and_with_tls() -> None:
    results = {case: result(40 + 10 * case.has_tls + 40 * case.is_async) for case in all_cases()}
    page = (REPOSITORY_ROOT / pages.PAGE).read_text(encoding="utf-8")
    page = pages.replace_block(pages.PAGE, page, report.BLOCK, report.render(results))
    assert "| `touch` | 40 / 50 | 0.20x / 0.25x | 0.40x / 0.50x | 80 / 90 | 0.40x / 0.45x |" in page
    assert "| Restricted user | 0.30x / 0.35x | 0.40x / 0.45x | 0.60x / 0.70x | 0.80x / 0.90x |" in page
    assert "| ASGI site, 200 connections | 12,500 / 11,111 | 5,000 / 5,000 | 10,000 / 10,000 |" in page

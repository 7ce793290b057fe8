"""``scripts/bench django``: every method of Django's cache API, compared with other backends."""

import contextlib
import datetime
import functools
import importlib.metadata
import resource
import subprocess
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

import click

from pycluster.bench import pages
from pycluster.bench.entry_point import run_command
from pycluster.bench.errors import BenchError
from pycluster.bench.results import describe_machine
from pycluster.bench.runners.django import report
from pycluster.bench.runners.django.backends import running_caches
from pycluster.bench.runners.django.calls import CALLS
from pycluster.bench.runners.django.cases import (
    ASGI,
    LOADS,
    STARTUPS,
    STEADY,
    VARIANTS,
    Case,
    Result,
    all_cases,
    measure,
)
from pycluster.bench.runners.django.site import Site, running_application
from pycluster.bench.runners.django.startup import measure_startup
from pycluster.bench.servers import REPOSITORY_ROOT, server_kind

# `scripts/bench django` installs both. The Valkey of the other benchmarks is built without TLS.
PYTHON = str(REPOSITORY_ROOT / "build/django-bench/bin/python")
VALKEY = str(REPOSITORY_ROOT / "build/valkey/bin/valkey-server")
_VERSIONS_PROGRAM = (
    "import platform; from importlib.metadata import version; "
    "print('Python ' + platform.python_version(), "
    "*(f'{name} {version(name)}' for name in ('Django', 'redis', 'django-vcache')), sep=', ')"
)


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("names", nargs=-1, type=click.Choice([*CALLS, *LOADS, *STARTUPS]))
@click.option("--variant", "variants", type=click.Choice(VARIANTS), multiple=True, help="May be repeated.")
@click.option("--tls/--no-tls", "has_tls", default=None, help="Measure only one transport.")
@click.option("--async/--blocking", "is_async", default=None, help="Measure only one form of each method.")
@click.option("--laps", type=click.IntRange(1), default=7, show_default=True, help="Laps per backend.")
@click.option("--quick", is_flag=True, help="Measure only the steady variant, unless --variant is given.")
@click.option("--publish", is_flag=True, help=f"Write the tables into {pages.PAGE}.")
@click.option("--baseline", type=click.Path(exists=True, path_type=Path, resolve_path=True), hidden=True)
@click.option("--baseline-name", default="baseline", hidden=True)
def main(
    *,
    names: tuple[str, ...],
    variants: tuple[str, ...],
    has_tls: bool | None,
    is_async: bool | None,
    laps: int,
    quick: bool,
    publish: bool,
    baseline: Path | None,
    baseline_name: str,
) -> None:
    """Compare the named calls, or all calls, with Django's Redis backend, django-vcache and pylibmc.

    The exit status is 1 if an elapsed time misses its floor. On a busy machine, rely on the CPU times.
    With `--commit REV` as the first option, compare with that commit's client instead.
    """
    variants = variants or ((STEADY,) if quick else VARIANTS)
    cases = [
        case
        for case in all_cases()
        if (not names or case.name in names)
        and case.variant in variants
        and has_tls in (None, case.has_tls)
        and is_async in (None, case.is_async)
    ]
    if not cases:
        raise click.UsageError("no case matches this combination of calls and options")
    if publish and (baseline or cases != list(all_cases())):
        raise click.UsageError("--publish needs all cases: omit the calls and the options that select cases")
    results = {}
    try:
        for case, result in _measure_all(cases, laps, baseline):
            results[case] = result
            click.echo(
                report.format_change(case, result, baseline_name)
                if baseline
                else report.format_result(case, result)
            )
        if publish:
            _publish(results)
    except BenchError as exc:
        raise click.ClickException(str(exc)) from exc
    if baseline:
        return
    counts = Counter(report.verdict(case, results[case], peer) for case in cases for peer in case.peers)
    click.echo(f"Ratios: {counts['target']} at target, {counts['floor']} at floor, {counts['missed']} missed")
    if counts["missed"]:
        raise SystemExit(1)


def _measure_all(cases: Sequence[Case], laps: int, baseline: Path | None) -> Iterator[tuple[Case, Result]]:
    # Under ASGI, the connections of `RedisCache` stay open until they are garbage-collected.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with running_caches(server_kind(VALKEY)) as caches, contextlib.ExitStack() as stack:

        @functools.cache
        def site(is_asgi: bool, checkout: Path | None) -> Site:
            return stack.enter_context(
                running_application(PYTHON, caches, is_asgi=is_asgi, checkout=checkout)
            )

        for case in cases:
            if case.name in STARTUPS:
                yield case, measure_startup(case, PYTHON, caches, laps, baseline)
                continue
            is_asgi = case.name == ASGI
            yield (
                case,
                measure(case, site(is_asgi, None), laps, site(is_asgi, baseline) if baseline else None),
            )


def _publish(results: report.Results) -> None:
    versions = subprocess.check_output([PYTHON, "-c", _VERSIONS_PROGRAM], text=True).strip()
    caption = (
        f"pycluster {importlib.metadata.version('pycluster')}, {versions}. "
        f"Measured on {datetime.date.today()}: {describe_machine()}."
    )
    path, text = REPOSITORY_ROOT / pages.PAGE, f"{report.render(results)}\n\n{caption}"
    page = pages.replace_block(pages.PAGE, path.read_text(encoding="utf-8"), report.BLOCK, text)
    path.write_text(page, encoding="utf-8")


if __name__ == "__main__":
    run_command(main, "scripts/bench django")

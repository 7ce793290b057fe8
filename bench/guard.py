"""``scripts/bench --guard``: detect performance regressions against the build of another commit."""

import contextlib
import itertools
import os
from collections.abc import Iterator
from pathlib import Path

import attrs
import click

from pycluster.bench.compare import UnknownBenchmarkError
from pycluster.bench.definitions.django import DJANGO_BENCHMARKS
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.django import (
    CACHE_PORT,
    CLUSTER_CACHE,
    HIT_CPU,
    NEAR_CACHE,
    TCP,
    CachedHit,
    DjangoCall,
    time_metric_name,
)
from pycluster.bench.definitions.kinds.loads import ClosedLoop, RequestLoad
from pycluster.bench.definitions.kinds.ports import PORT_KINDS, PortsLoad, port_metric_name
from pycluster.bench.definitions.table import BENCHMARKS, select_benchmarks
from pycluster.bench.entry_point import BenchCommand, run_command
from pycluster.bench.intervals import SAMPLES_MIN, Estimate
from pycluster.bench.results import RowResult
from pycluster.bench.runners.rounds import batch_by_server_config, measure_rounds
from pycluster.bench.runners.setup import choose_cores
from pycluster.bench.servers import commit_kind, server_kind
from pycluster.runtime import clock

LIMITS_PERCENT = {
    "get-100-p16": 3.0,
    "set-100-p16": 1.0,
    "get-100-p1": 3.0,
    "set-100-p1": 3.0,
    "set-1k-p16": 3.0,
    "set-replica-p16": 1.0,
    "set-everysec-p16": 3.0,
    "hset-p16": 3.0,
    "hgetall-10": 3.0,
    "evalsha-p16": 3.0,
    "ports-get-one": 10.0,
    "ports-get-50": 10.0,
    "ports-set-p16": 10.0,
    "ports-open-20k": 10.0,
    "ports-open-50k": 10.0,
    "ports-exchange-get-expire": 10.0,
    **{benchmark.name: 10.0 for benchmark in DJANGO_BENCHMARKS},
}
"""The most important benchmarks, with the allowed increase in cost per operation for each."""

DEFAULT_LIMIT_PERCENT = 3.0
COST, THROUGHPUT = "cpu per op", "throughput"
DURATION_DEFAULT_MINUTES = 10.0
SCHEDULING_PRIORITY = -10
AUTOGROUP_PATH = Path("/proc/self/autogroup")
"""Holds the session's priority when Linux schedules by session (autogroup)."""


@attrs.frozen
class Check:
    """One line of the report: its label, and the names of the metrics that it compares."""

    label: str
    cost: str
    throughput: str | None = None


def checks(benchmark: Benchmark) -> list[Check]:
    """Return the comparisons for a benchmark, or none if the guard does not support it."""
    name = benchmark.name
    match benchmark:
        case ClosedLoop() | RequestLoad():
            return [Check(name, COST, THROUGHPUT)]
        case PortsLoad():
            metrics = {metric.name for metric in benchmark.figures}
            per_port = (
                Check(
                    f"{name} at the {port}", port_metric_name(COST, port), port_metric_name(THROUGHPUT, port)
                )
                for port in PORT_KINDS
            )
            return [each for each in per_port if {each.cost, each.throughput} <= metrics]
        case DjangoCall():
            backends = (CLUSTER_CACHE, TCP, NEAR_CACHE, CACHE_PORT)
            return [Check(f"{name}, {backend}", time_metric_name(backend)) for backend in backends]
        case CachedHit():
            return [Check(name, HIT_CPU)]
    return []


def percent_change(row: RowResult, metric: str) -> Estimate | None:
    """Return a metric's increase from the baseline in percent, or None if the baseline lacks the feature."""
    result = next(result for result in row.figures if result.figure.name == metric)
    if not result.peers[0]:
        return None
    ratio = result.ratio(0)
    assert ratio is not None, "time and throughput are positive"
    return Estimate((ratio.median - 1) * 100, (ratio.low - 1) * 100, (ratio.high - 1) * 100, ratio.count)


def format_result(row: RowResult, baseline: str, check: Check) -> str:
    """Format a result as ``get-100-p16: 4.0 % slower than 1a2b3c4, 2.0 to 6.0 %; throughput ...``.

    "Slower" and "faster" refer to CPU time, or to the elapsed time of a Django call.
    """
    if (cost := percent_change(row, check.cost)) is None:
        return f"{check.label}: not supported by {baseline}"
    if cost.low <= 0 <= cost.high:
        summary = f"as fast as {baseline}, {cost.low:+.1f} to {cost.high:+.1f} %"
    else:
        direction = "slower" if cost.median > 0 else "faster"
        low, high = sorted((abs(cost.low), abs(cost.high)))
        summary = f"{abs(cost.median):.1f} % {direction} than {baseline}, {low:.1f} to {high:.1f} %"
    if check.throughput and (throughput := percent_change(row, check.throughput)):
        summary += f"; throughput {throughput.low:+.1f} to {throughput.high:+.1f} %"
    return f"{check.label}: {summary}"


@contextlib.contextmanager
def raised_priority() -> Iterator[None]:
    """Raise the scheduling priority if permitted, which reduces noise and run time on a busy machine."""
    before = os.getpriority(os.PRIO_PROCESS, 0)
    try:
        os.setpriority(os.PRIO_PROCESS, 0, SCHEDULING_PRIORITY)
        group = AUTOGROUP_PATH.read_text().split()[-1]
        AUTOGROUP_PATH.write_text(str(SCHEDULING_PRIORITY))
    except OSError:
        yield
        return
    try:
        yield
    finally:
        os.setpriority(os.PRIO_PROCESS, 0, before)
        AUTOGROUP_PATH.write_text(group)


@click.command(cls=BenchCommand)
@click.option(
    "--only",
    multiple=True,
    metavar="NAME",
    help="Run these rows instead of the default ones; may be repeated.",
)
@click.option("--minutes", type=click.FloatRange(0), default=DURATION_DEFAULT_MINUTES, show_default=True)
@click.option("--baseline", type=click.Path(path_type=Path), required=True, hidden=True)
@click.option("--baseline-name", required=True, hidden=True)
def main(only: tuple[str, ...], minutes: float, baseline: Path, baseline_name: str) -> None:
    """Check this checkout for regressions against another commit.

    Exits with status 1 if a row has slowed down by more than its limit, with 95 % confidence.

    \b
    Examples:
      scripts/bench --guard
      scripts/bench --guard HEAD~5 --only get-100-p16 --minutes 3
    """
    try:
        chosen = (
            select_benchmarks(only)
            if only
            else [benchmark for benchmark in BENCHMARKS if benchmark.name in LIMITS_PERCENT]
        )
    except ValueError as exc:
        raise UnknownBenchmarkError(str(exc)) from exc
    benchmarks = list(filter(checks, chosen))
    if len(benchmarks) < len(chosen):
        raise click.BadParameter("--guard supports only throughput rows and Django rows", param_hint="--only")
    start_ms = clock.monotonic_ms()
    kinds, cores = (server_kind("pycluster"), commit_kind(baseline)), choose_cores(None, None)
    batches = [
        measure_rounds(each, kinds, quick=False, cores=cores) for each in batch_by_server_config(benchmarks)
    ]
    with raised_priority():
        for rounds in itertools.count(1):
            rows = [row for batch in batches for row in next(batch)]
            elapsed_s = (clock.monotonic_ms() - start_ms) / 1_000
            click.echo(f"round {rounds} done after {elapsed_s:.0f} s", err=True)
            # Start another round only if it is expected to fit into the time budget.
            if rounds >= SAMPLES_MIN and elapsed_s * (rounds + 1) / rounds >= minutes * 60:
                break
    slower = []
    for row in rows:
        limit = LIMITS_PERCENT.get(row.work.name, DEFAULT_LIMIT_PERCENT)
        for check in checks(row.work):
            click.echo(format_result(row, baseline_name, check))
            if (change := percent_change(row, check.cost)) and change.low > limit:
                slower.append(check.label)
    if slower:
        raise click.ClickException(f"rows that regressed beyond their limit: {'; '.join(slower)}")


if __name__ == "__main__":
    run_command(main, "scripts/bench --guard")

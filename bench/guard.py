"""``scripts/bench --guard``: detect performance regressions against the build of another commit."""

import contextlib
import itertools
import os
from collections.abc import Iterator
from pathlib import Path

import click

from pycluster.bench.compare import UnknownBenchmarkError
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.loads import ClosedLoop, RequestLoad
from pycluster.bench.definitions.kinds.ports import PORT_KINDS, PortsLoad, port_metric_name
from pycluster.bench.definitions.table import BENCHMARKS, select_benchmarks
from pycluster.bench.entry_point import run_command
from pycluster.bench.errors import BenchError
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
}
"""The most important benchmarks, with the allowed increase in CPU time per operation for each."""

DEFAULT_LIMIT_PERCENT = 3.0
COST, THROUGHPUT = "cpu per op", "throughput"
DURATION_DEFAULT_MINUTES = 10.0
SCHEDULING_PRIORITY = -10
AUTOGROUP_PATH = Path("/proc/self/autogroup")
"""Holds the session's priority when Linux schedules by session (autogroup)."""


def is_supported(benchmark: Benchmark) -> bool:
    """Return whether the benchmark is a closed loop that reports CPU time and throughput."""
    if isinstance(benchmark, PortsLoad):
        names = {metric.name for metric in benchmark.figures}
        return all(port_metric_name(name, PORT_KINDS[0]) in names for name in (COST, THROUGHPUT))
    return isinstance(benchmark, ClosedLoop | RequestLoad)


def percent_change(row: RowResult, metric: str, port: str | None = None) -> Estimate:
    """Return the increase of a metric from the baseline to the subject, in percent."""
    metric = metric if port is None else port_metric_name(metric, port)
    ratio = next(result for result in row.figures if result.figure.name == metric).ratio(0)
    assert ratio is not None, "CPU time and throughput are positive"
    return Estimate((ratio.median - 1) * 100, (ratio.low - 1) * 100, (ratio.high - 1) * 100, ratio.count)


def format_result(row: RowResult, baseline: str, port: str | None = None) -> str:
    """Format a result as ``get-100-p16: 4.0 % slower than 1a2b3c4, 2.0 to 6.0 %; throughput ...``.

    "Slower" and "faster" refer to CPU time.
    """
    cost, throughput = percent_change(row, COST, port), percent_change(row, THROUGHPUT, port)
    if cost.low <= 0 <= cost.high:
        summary = f"as fast as {baseline}, {cost.low:+.1f} to {cost.high:+.1f} %"
    else:
        direction = "slower" if cost.median > 0 else "faster"
        low, high = sorted((abs(cost.low), abs(cost.high)))
        summary = f"{abs(cost.median):.1f} % {direction} than {baseline}, {low:.1f} to {high:.1f} %"
    return f"{_label(row, port)}: {summary}; throughput {throughput.low:+.1f} to {throughput.high:+.1f} %"


def _label(row: RowResult, port: str | None) -> str:
    return row.work.name if port is None else f"{row.work.name} at the {port}"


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


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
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
    benchmarks = list(filter(is_supported, chosen))
    if len(benchmarks) < len(chosen):
        raise click.BadParameter("--guard supports only closed-loop throughput rows", param_hint="--only")
    start_ms = clock.monotonic_ms()
    try:
        kinds, cores = (server_kind("pycluster"), commit_kind(baseline)), choose_cores(None, None)
        batches = [
            measure_rounds(each, kinds, quick=False, cores=cores)
            for each in batch_by_server_config(benchmarks)
        ]
        with raised_priority():
            for rounds in itertools.count(1):
                rows = [row for batch in batches for row in next(batch)]
                elapsed_s = (clock.monotonic_ms() - start_ms) / 1_000
                click.echo(f"round {rounds} done after {elapsed_s:.0f} s", err=True)
                # Start another round only if it is expected to fit into the time budget.
                if rounds >= SAMPLES_MIN and elapsed_s * (rounds + 1) / rounds >= minutes * 60:
                    break
    except BenchError as exc:
        raise click.ClickException(str(exc)) from exc
    slower = []
    for row in rows:
        limit = LIMITS_PERCENT.get(row.work.name, DEFAULT_LIMIT_PERCENT)
        for port in PORT_KINDS if isinstance(row.work, PortsLoad) else (None,):
            click.echo(format_result(row, baseline_name, port))
            if percent_change(row, COST, port).low > limit:
                slower.append(_label(row, port))
    if slower:
        raise click.ClickException(f"rows that regressed beyond their limit: {', '.join(slower)}")


if __name__ == "__main__":
    run_command(main, "scripts/bench --guard")

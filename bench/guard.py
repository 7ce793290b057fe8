"""``scripts/bench --guard``: detect performance regressions against the build of another commit."""

import contextlib
import math
import os
import statistics
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TypeAlias

import attrs
import click

from pycluster.bench.compare import UnknownBenchmarkError
from pycluster.bench.definitions.kinds import ClosedLoop, RequestLoad
from pycluster.bench.definitions.table import BENCHMARKS, select_benchmarks
from pycluster.bench.runners.measure import measure_running_servers, start_server
from pycluster.bench.runners.setup import Cores, Measurements, choose_cores
from pycluster.bench.servers import BenchError, ServerKind, send_inline, server_kind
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
}
"""The most important benchmarks, with the allowed increase in CPU time per operation for each."""

DEFAULT_LIMIT_PERCENT = 3.0
COST, THROUGHPUT = "cpu per op", "throughput"
DURATION_DEFAULT_MINUTES = 10.0
ROUNDS_PER_LAP = 3
REQUESTS_MAX = 100_000
SCHEDULING_PRIORITY = -10
AUTOGROUP_PATH = Path("/proc/self/autogroup")
"""Holds the session's priority when Linux schedules by session (autogroup)."""
CONFIDENCE_LEVEL = 0.95
# With fewer samples, even the minimum and maximum do not bound the median at the required confidence level.
LAPS_MIN = 6

Load: TypeAlias = ClosedLoop | RequestLoad
Ratios: TypeAlias = dict[str, list[float]]
"""Maps a metric name to its subject/baseline ratios, one per lap."""


@attrs.frozen
class MetricChange:
    """The percentage increase of a metric, with its confidence interval."""

    percent: float
    low: float
    high: float


def median_change(ratios: Sequence[float]) -> MetricChange:
    """Return the median change of independent ratios, with a rank-based interval at ``CONFIDENCE_LEVEL``.

    Ranks assume nothing about the distribution, which has long tails on a busy machine.

    Args:
        ratios: At least ``LAPS_MIN`` samples.
    """
    ranked = sorted((ratio - 1) * 100 for ratio in ratios)
    count, rank = len(ranked), 0
    # Probability that at most `rank` samples lie on one side of the true median.
    tail_probability = 1 / 2**count
    while tail_probability + math.comb(count, rank + 1) / 2**count <= (1 - CONFIDENCE_LEVEL) / 2:
        rank += 1
        tail_probability += math.comb(count, rank) / 2**count
    return MetricChange(statistics.median(ranked), ranked[rank], ranked[-1 - rank])


def format_result(row: str, ratios: Ratios, baseline: str) -> str:
    """Format a result as ``get-100-p16: 4.0 % slower than 1a2b3c4, 2.0 to 6.0 %; throughput ...``.

    "Slower" and "faster" refer to CPU time.
    """
    cost, throughput = median_change(ratios[COST]), median_change(ratios[THROUGHPUT])
    if cost.low <= 0 <= cost.high:
        summary = f"as fast as {baseline}, {cost.low:+.1f} to {cost.high:+.1f} %"
    else:
        direction = "slower" if cost.percent > 0 else "faster"
        low, high = sorted((abs(cost.low), abs(cost.high)))
        summary = f"{abs(cost.percent):.1f} % {direction} than {baseline}, {low:.1f} to {high:.1f} %"
    return f"{row}: {summary}; throughput {throughput.low:+.1f} to {throughput.high:+.1f} %"


def group_by_server_config(benchmarks: Sequence[Load]) -> list[list[Load]]:
    """Group the benchmarks by server configuration, so that each group can share one server."""
    by_server: dict[object, list[Load]] = {}
    for benchmark in benchmarks:
        server_config = (
            (benchmark.options, benchmark.replicas, benchmark.tls)
            if isinstance(benchmark, ClosedLoop)
            else ((), 0, False)
        )
        by_server.setdefault(server_config, []).append(benchmark)
    return list(by_server.values())


def measure_lap(
    benchmarks: Sequence[Load], subject: ServerKind, baseline: ServerKind, cores: Cores, *, swapped: bool
) -> dict[str, dict[str, float]]:
    """Start fresh subject and baseline processes and return the ratios of each benchmark.

    The memory placement of a process causes more variance than the noise between its rounds, so a lap counts
    as one sample. Adjacent rounds are compared, because they ran under similar machine load.

    Raises:
        BenchError: A server or the load generator failed.
    """
    kinds = (baseline, subject) if swapped else (subject, baseline)
    ratios = {}
    for group in group_by_server_config(benchmarks):
        with contextlib.ExitStack() as stack:
            servers = [start_server(stack, group[0], kind, cores) for kind in kinds]
            for benchmark in map(_cap_requests, group):
                for server in servers:
                    send_inline(server.port, b"FLUSHALL")
                measured = measure_running_servers(
                    benchmark, servers, rounds=ROUNDS_PER_LAP, quick=True, cores=cores
                )
                new, old = measured[::-1] if swapped else measured
                ratios[benchmark.name] = {
                    figure: _median_ratio(new, old, figure) for figure in (COST, THROUGHPUT)
                }
    return ratios


def _cap_requests(benchmark: Load) -> Load:
    if isinstance(benchmark, ClosedLoop):
        return attrs.evolve(benchmark, requests_quick=min(benchmark.requests_quick, REQUESTS_MAX))
    return benchmark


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


def _median_ratio(new: list[Measurements], old: list[Measurements], figure: str) -> float:
    return statistics.median(one[figure] / other[figure] for one, other in zip(new, old, strict=True))


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "--only",
    multiple=True,
    metavar="NAME",
    help="Run these rows instead of the default ten; may be repeated.",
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
    benchmarks = [benchmark for benchmark in chosen if isinstance(benchmark, ClosedLoop | RequestLoad)]
    if len(benchmarks) < len(chosen):
        raise click.BadParameter("--guard supports only closed-loop throughput rows", param_hint="--only")
    old = ServerKind(name=baseline_name, argv=(str(baseline / ".venv" / "bin" / "pycluster"), "node"))
    ratios: dict[str, Ratios] = {benchmark.name: {COST: [], THROUGHPUT: []} for benchmark in benchmarks}
    laps, start_ms = 0, clock.monotonic_ms()
    with raised_priority():
        # Start another lap only if it is expected to fit into the time budget.
        while laps < LAPS_MIN or (clock.monotonic_ms() - start_ms) * (laps + 1) / laps < minutes * 60_000:
            try:
                new, cores = server_kind("pycluster"), choose_cores(None, None)
                lap = measure_lap(benchmarks, new, old, cores, swapped=laps % 2 == 1)
            except BenchError as exc:
                raise click.ClickException(str(exc)) from exc
            for row, measured in lap.items():
                for figure, ratio in measured.items():
                    ratios[row][figure].append(ratio)
            laps += 1
            click.echo(f"lap {laps} done after {(clock.monotonic_ms() - start_ms) / 1000:.0f} s", err=True)
    slower = []
    for row, row_ratios in ratios.items():
        click.echo(format_result(row, row_ratios, baseline_name))
        if median_change(row_ratios[COST]).low > LIMITS_PERCENT.get(row, DEFAULT_LIMIT_PERCENT):
            slower.append(row)
    if slower:
        raise click.ClickException(f"rows that regressed beyond their limit: {', '.join(slower)}")


if __name__ == "__main__":
    main()

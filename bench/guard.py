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

from pycluster.bench.compare import UnknownRowError
from pycluster.bench.rows.kinds import ClosedLoop, RequestLoad
from pycluster.bench.rows.table import WORKS, choose
from pycluster.bench.runners.measure import Cores, Numbers, choose_cores, measure_running, start
from pycluster.bench.servers import BenchError, ServerKind, ask, server_kind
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

LIMIT_OF_OTHERS_PERCENT = 3.0
COST, THROUGHPUT = "cpu per op", "throughput"
MINUTES_DEFAULT = 10.0
ROUNDS_PER_LAP = 3
REQUESTS_MAX = 100_000
PRIORITY = -10
AUTOGROUP = Path("/proc/self/autogroup")
"""Holds the session's priority when Linux schedules by session (autogroup)."""
CONFIDENCE = 0.95
# With fewer samples, even the minimum and maximum do not bound the median at that confidence.
LAPS_MIN = 6

Load: TypeAlias = ClosedLoop | RequestLoad
Ratios: TypeAlias = dict[str, list[float]]
"""Maps a metric name to its subject/baseline ratios, one per lap."""


@attrs.frozen
class Change:
    """The percentage increase of a metric, with its confidence interval."""

    percent: float
    low: float
    high: float


def change(ratios: Sequence[float]) -> Change:
    """Return the median change of independent ratios, with a rank-based interval at ``CONFIDENCE``.

    Ranks assume nothing about the distribution, which has long tails on a busy machine.

    Args:
        ratios: At least ``LAPS_MIN`` samples.
    """
    ranked = sorted((ratio - 1) * 100 for ratio in ratios)
    count, rank = len(ranked), 0
    # Probability that at most `rank` samples lie on one side of the true median.
    unlikely = 1 / 2**count
    while unlikely + math.comb(count, rank + 1) / 2**count <= (1 - CONFIDENCE) / 2:
        rank += 1
        unlikely += math.comb(count, rank) / 2**count
    return Change(statistics.median(ranked), ranked[rank], ranked[-1 - rank])


def describe(row: str, ratios: Ratios, baseline: str) -> str:
    """Format a result as ``get-100-p16: 4.0 % slower than 1a2b3c4, 2.0 to 6.0 %; throughput ...``.

    "Slower" and "faster" refer to CPU time.
    """
    cost, throughput = change(ratios[COST]), change(ratios[THROUGHPUT])
    if cost.low <= 0 <= cost.high:
        found = f"as fast as {baseline}, {cost.low:+.1f} to {cost.high:+.1f} %"
    else:
        word = "slower" if cost.percent > 0 else "faster"
        low, high = sorted((abs(cost.low), abs(cost.high)))
        found = f"{abs(cost.percent):.1f} % {word} than {baseline}, {low:.1f} to {high:.1f} %"
    return f"{row}: {found}; throughput {throughput.low:+.1f} to {throughput.high:+.1f} %"


def groups(works: Sequence[Load]) -> list[list[Load]]:
    """Group the benchmarks by server configuration, so that each group can share one server."""
    by_server: dict[object, list[Load]] = {}
    for work in works:
        wants = (work.options, work.replicas, work.tls) if isinstance(work, ClosedLoop) else ((), 0, False)
        by_server.setdefault(wants, []).append(work)
    return list(by_server.values())


def measure_lap(
    works: Sequence[Load], subject: ServerKind, baseline: ServerKind, cores: Cores, *, swapped: bool
) -> dict[str, dict[str, float]]:
    """Start fresh subject and baseline processes and return the ratios of each benchmark.

    The memory placement of a process causes more variance than the noise between its rounds, so a lap counts
    as one sample. Adjacent rounds are compared, because they ran under similar machine load.

    Raises:
        BenchError: A server or the load generator failed.
    """
    kinds = (baseline, subject) if swapped else (subject, baseline)
    ratios = {}
    for group in groups(works):
        with contextlib.ExitStack() as stack:
            servers = [start(stack, group[0], kind, cores) for kind in kinds]
            for work in map(_short, group):
                for server in servers:
                    ask(server.port, b"FLUSHALL")
                measured = measure_running(work, servers, rounds=ROUNDS_PER_LAP, quick=True, cores=cores)
                new, old = measured[::-1] if swapped else measured
                ratios[work.name] = {figure: _median_ratio(new, old, figure) for figure in (COST, THROUGHPUT)}
    return ratios


def _short(work: Load) -> Load:
    if isinstance(work, ClosedLoop):
        return attrs.evolve(work, requests_quick=min(work.requests_quick, REQUESTS_MAX))
    return work


@contextlib.contextmanager
def preferred() -> Iterator[None]:
    """Raise the scheduling priority if permitted, which reduces noise and run time on a busy machine."""
    before = os.getpriority(os.PRIO_PROCESS, 0)
    try:
        os.setpriority(os.PRIO_PROCESS, 0, PRIORITY)
        group = AUTOGROUP.read_text().split()[-1]
        AUTOGROUP.write_text(str(PRIORITY))
    except OSError:
        yield
        return
    try:
        yield
    finally:
        os.setpriority(os.PRIO_PROCESS, 0, before)
        AUTOGROUP.write_text(group)


def _median_ratio(new: list[Numbers], old: list[Numbers], figure: str) -> float:
    return statistics.median(one[figure] / other[figure] for one, other in zip(new, old, strict=True))


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "--only",
    multiple=True,
    metavar="NAME",
    help="Run these rows instead of the default ten; may be repeated.",
)
@click.option("--minutes", type=click.FloatRange(0), default=MINUTES_DEFAULT, show_default=True)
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
        chosen = choose(only) if only else [work for work in WORKS if work.name in LIMITS_PERCENT]
    except ValueError as exc:
        raise UnknownRowError(str(exc)) from exc
    works = [work for work in chosen if isinstance(work, ClosedLoop | RequestLoad)]
    if len(works) < len(chosen):
        raise click.BadParameter("--guard supports only closed-loop throughput rows", param_hint="--only")
    old = ServerKind(name=baseline_name, argv=(str(baseline / ".venv" / "bin" / "pycluster"), "node"))
    ratios: dict[str, Ratios] = {work.name: {COST: [], THROUGHPUT: []} for work in works}
    laps, start_ms = 0, clock.monotonic_ms()
    with preferred():
        # Start another lap only if it is expected to fit into the time budget.
        while laps < LAPS_MIN or (clock.monotonic_ms() - start_ms) * (laps + 1) / laps < minutes * 60_000:
            try:
                new, cores = server_kind("pycluster"), choose_cores(None, None)
                lap = measure_lap(works, new, old, cores, swapped=laps % 2 == 1)
            except BenchError as exc:
                raise click.ClickException(str(exc)) from exc
            for row, measured in lap.items():
                for figure, ratio in measured.items():
                    ratios[row][figure].append(ratio)
            laps += 1
            click.echo(f"lap {laps} done after {(clock.monotonic_ms() - start_ms) / 1000:.0f} s", err=True)
    slower = []
    for row, found in ratios.items():
        click.echo(describe(row, found, baseline_name))
        if change(found[COST]).low > LIMITS_PERCENT.get(row, LIMIT_OF_OTHERS_PERCENT):
            slower.append(row)
    if slower:
        raise click.ClickException(f"rows that regressed beyond their limit: {', '.join(slower)}")


if __name__ == "__main__":
    main()

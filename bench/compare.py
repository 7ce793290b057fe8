"""``scripts/bench``: run each benchmark against pycluster's engine and another server, and compare them."""

import math
from collections.abc import Iterator, Sequence
from pathlib import Path

import click

from pycluster.bench import publish, results, servers
from pycluster.bench.comparison_run import ComparisonRun
from pycluster.bench.definitions.kinds.base import ROUNDS_DEFAULT, Benchmark
from pycluster.bench.definitions.report import REPORT_STAGES, SUMMARY_STAGES, Stage
from pycluster.bench.definitions.table import select_benchmarks
from pycluster.bench.entry_point import EXIT_INTERRUPTED, BenchCommand, output_option, run_command
from pycluster.bench.runners.rounds import batch_by_server_config, can_run
from pycluster.bench.runners.setup import choose_cores
from pycluster.bench.servers import ServerKind
from pycluster.runtime import clock

ROUNDS_QUICK = 2
PLANS = {"report": REPORT_STAGES, "summary": SUMMARY_STAGES}


class UnknownBenchmarkError(click.ClickException):
    """``--only`` matches no benchmark. Reported in one line, without the usage text."""

    exit_code = 2


@click.command(cls=BenchCommand)
@click.option(
    "--only",
    multiple=True,
    metavar="NAME",
    help="Run only rows with this name or name prefix; may be repeated.",
)
@click.option(
    "--all", "extra", is_flag=True, help="Include the extra rows (a single key instead of random keys)."
)
@click.option(
    "--rounds", type=click.IntRange(1, 100), help=f"Rounds per row [default: usually {ROUNDS_DEFAULT}]."
)
@click.option("--quick", is_flag=True, help=f"Smoke test with {ROUNDS_QUICK} short rounds.")
@click.option(
    "--subject",
    default="pycluster",
    show_default=True,
    help="Server under test: pycluster, valkey, or an executable.",
)
@click.option(
    "--peer",
    "peers",
    multiple=True,
    default=["valkey"],
    show_default=True,
    help="Server to compare with: as --subject, or floor; may be repeated. Limits apply to the first.",
)
@click.option(
    "--commit",
    "checkouts",
    multiple=True,
    metavar="REV",
    help="Also compare with this commit; may be repeated.",
)
@click.option(
    "--minutes", type=click.FloatRange(0, min_open=True), help="Start no further round after this time."
)
@click.option("--report", "plan", flag_value="report", hidden=True, help="Run the stages of the report.")
@click.option("--summary", "plan", flag_value="summary", hidden=True, help="Run the stages of the summary.")
@click.option("--server-core", type=int, help="CPU core for the servers [default: the first].")
@click.option("--load-core", type=int, help="CPU core for the load generator [default: the second].")
@output_option("--json", "json_path", description="Write all laps to this file, after every round.")
@output_option("--markdown", "markdown_path", description="Write a Markdown table to this file.")
@click.option(
    "--publish",
    "should_publish",
    is_flag=True,
    help="Write the --json file into the documentation, unless a row fails or the run is interrupted.",
)
@click.option(
    "--list", "list_rows", is_flag=True, help="List the rows, or those that --only selects, and exit."
)
@click.option("--check", "is_check", is_flag=True, hidden=True, help="Validate the other options and exit.")
def main(
    only: tuple[str, ...],
    extra: bool,
    rounds: int | None,
    quick: bool,
    subject: str,
    peers: tuple[str, ...],
    checkouts: tuple[str, ...],
    minutes: float | None,
    plan: str | None,
    server_core: int | None,
    load_core: int | None,
    json_path: Path | None,
    markdown_path: Path | None,
    should_publish: bool,
    list_rows: bool,
    is_check: bool,
) -> None:
    """Compare the engine with Valkey on this machine.

    Each round starts fresh servers and alternates short laps between them. Six or more rounds give 95 %
    confidence intervals.

    \b
    Examples:
      scripts/bench --list
      scripts/bench --only get --quick
      scripts/bench --only get-100 --peer valkey --peer floor --commit HEAD~1
      scripts/bench --all --json results.json
      scripts/bench summary --json results.json --publish
    """
    if should_publish and (json_path is None or quick or subject != "pycluster"):
        raise click.UsageError("--publish needs --json FILE, and cannot be used with --quick or --subject")
    try:
        selected = select_benchmarks(only, extra=extra or ((plan is not None or list_rows) and not only))
    except ValueError as exc:
        raise UnknownBenchmarkError(str(exc)) from exc
    stages = PLANS[plan] if plan else (Stage(rows=tuple(each.name for each in selected)),)
    batches = list(_batches(stages, selected))
    planned = [benchmark for _, batch in batches for benchmark in batch]
    for name in only:
        if not any(benchmark.name.startswith(name) for benchmark in planned):
            raise UnknownBenchmarkError(f"the {plan} has no row {name}: run `scripts/bench --only {name}`")
    if is_check:
        return
    if list_rows:
        for benchmark in planned:
            click.echo(f"{benchmark.name:20} {benchmark.title}" + (" (extra)" if benchmark.extra else ""))
        return
    rounds = rounds or (ROUNDS_QUICK if quick else None)
    cores = choose_cores(server_core, load_core)
    kinds = [*map(servers.server_kind, (subject, *peers))]
    kinds += (servers.commit_kind(Path(checkout)) for checkout in checkouts)
    names = [servers.query_server_version(kind) for kind in kinds]
    comparison = results.compare_sides(names, (), rounds=rounds or ROUNDS_DEFAULT, quick=quick)
    deadline_ms = math.inf if minutes is None else clock.monotonic_ms() + minutes * 60_000
    run = ComparisonRun(comparison=comparison, cores=cores, json_path=json_path, deadline_ms=deadline_ms)
    is_interrupted = False
    try:
        for stage, batch in batches:
            run.measure(
                batch, _stage_kinds(stage, batch[0], kinds), rounds or stage.rounds or batch[0].rounds
            )
    except KeyboardInterrupt:
        is_interrupted = True
    finally:
        if run.comparison.rows:
            results.wide_console().print(results.to_table(run.comparison))
    _finish(run, planned, markdown_path, is_interrupted=is_interrupted)
    if should_publish:
        click.get_current_context().invoke(publish.main, paths=(json_path,))


def _finish(
    run: ComparisonRun, planned: Sequence[Benchmark], markdown_path: Path | None, *, is_interrupted: bool
) -> None:
    """Write the Markdown table, report the saved files and the missing rows, and set the exit status."""
    measured = {row.work.name for row in run.comparison.rows}
    if measured and run.json_path:
        click.echo(f"saved the results in {run.json_path}", err=True)
    if measured and markdown_path:
        try:
            markdown_path.write_text(results.to_markdown(run.comparison), encoding="utf-8")
        except OSError as exc:
            raise click.ClickException(f"cannot write {markdown_path}: {exc.strerror}") from exc
        click.echo(f"saved the table in {markdown_path}", err=True)
    missing = [each.name for each in planned if each.name not in measured and each.name not in run.failed]
    if missing or is_interrupted:
        reason = "the run was interrupted" if is_interrupted else "the time budget ended"
        click.echo(reason + (f"; not measured: {', '.join(missing)}" if missing else ""), err=True)
    if run.failed:
        raise click.ClickException(f"rows that failed: {', '.join(run.failed)}")
    if is_interrupted:
        raise click.exceptions.Exit(EXIT_INTERRUPTED)


def _batches(
    stages: Sequence[Stage], selected: Sequence[Benchmark]
) -> Iterator[tuple[Stage, list[Benchmark]]]:
    by_name = {benchmark.name: benchmark for benchmark in selected}
    for stage in stages:
        rows = [stage.adjust(by_name[name]) for name in stage.rows if name in by_name]
        for batch in batch_by_server_config(rows):
            yield stage, batch


def _stage_kinds(stage: Stage, benchmark: Benchmark, kinds: Sequence[ServerKind]) -> list[ServerKind | None]:
    """Return the subject and the peers, with None for each peer that the stage omits."""
    products = [kind for kind in kinds[1:] if kind.checkout is None and can_run(kind, benchmark)]
    omitted = [] if stage.products_max is None else products[stage.products_max :]
    return [kinds[0], *(None if kind in omitted else kind for kind in kinds[1:])]


if __name__ == "__main__":
    run_command(main, "scripts/bench")

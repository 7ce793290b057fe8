"""``scripts/bench``: run each benchmark against pycluster's engine and another server, and compare them."""

import json
from pathlib import Path

import click
from rich.markup import escape

from pycluster.bench import results, servers
from pycluster.bench.definitions.kinds import Benchmark, PyclusterBenchmark
from pycluster.bench.definitions.table import BENCHMARKS, select_benchmarks
from pycluster.bench.runners.measure import measure
from pycluster.bench.runners.setup import Cores, choose_cores
from pycluster.bench.servers import ServerKind

ROUNDS_DEFAULT = 5
ROUNDS_QUICK = 2


class UnknownBenchmarkError(click.ClickException):
    """``--only`` matches no benchmark. Reported in one line, without the usage text."""

    exit_code = 2


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "--only",
    multiple=True,
    metavar="NAME",
    help="Run only rows with this name or name prefix; may be repeated.",
)
@click.option(
    "--all", "extra", is_flag=True, help="Include the extra rows (a single key instead of random keys)."
)
@click.option("--rounds", type=click.IntRange(1, 100), help=f"Rounds per row [default: {ROUNDS_DEFAULT}].")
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
    help="Server to compare with, in the same form as --subject; may be repeated. Limits apply to the first.",
)
@click.option("--server-core", type=int, help="CPU core for the servers [default: the first].")
@click.option("--load-core", type=int, help="CPU core for the load generator [default: the second].")
@click.option(
    "--json",
    "json_path",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write the results of all rounds to this file.",
)
@click.option(
    "--markdown",
    "markdown_path",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Write a Markdown table to this file.",
)
@click.option("--list", "list_rows", is_flag=True, help="List the rows and exit.")
@click.option("--check", "is_check", is_flag=True, hidden=True, help="Validate the other options and exit.")
def main(
    only: tuple[str, ...],
    extra: bool,
    rounds: int | None,
    quick: bool,
    subject: str,
    peers: tuple[str, ...],
    server_core: int | None,
    load_core: int | None,
    json_path: Path | None,
    markdown_path: Path | None,
    list_rows: bool,
    is_check: bool,
) -> None:
    """Compare the engine with Valkey on this machine.

    The rounds of the two servers alternate within a single run.

    \b
    Examples:
      scripts/bench --list
      scripts/bench --only get --quick
      scripts/bench --all --json results.json
    """
    console, progress = results.wide_console(), results.wide_console(stderr=True)
    if list_rows:
        for benchmark in BENCHMARKS:
            console.print(
                f"{benchmark.name:20} {benchmark.title}" + (" (extra)" if benchmark.extra else ""),
            )
        return
    rounds = rounds or (ROUNDS_QUICK if quick else ROUNDS_DEFAULT)
    try:
        benchmarks = select_benchmarks(only, extra=extra)
    except ValueError as exc:
        raise UnknownBenchmarkError(str(exc)) from exc
    if is_check:
        return
    try:
        cores = choose_cores(server_core, load_core)
        kinds = tuple(servers.server_kind(name) for name in (subject, *peers))
        names = [servers.query_server_version(kind) for kind in kinds]
    except servers.BenchError as exc:
        raise click.ClickException(str(exc)) from exc
    rows, failed = [], []
    for benchmark in benchmarks:
        progress.print(f"{benchmark.name}: {benchmark.title}")
        try:
            rows.append(_run_benchmark(benchmark, kinds, rounds=rounds, quick=quick, cores=cores))
        except servers.BenchError as exc:
            # A full run is slow, so one failing benchmark must not discard the other results.
            failed.append(benchmark.name)
            progress.print(f"  [bold red]failed[/]: {escape(str(exc))}")
        else:
            progress.print(f"  {_summary_line(rows[-1])}")
    comparison = results.Comparison(
        subject=names[0],
        peer=names[1],
        further_peers=tuple(names[2:]),
        rounds=rounds,
        quick=quick,
        rows=tuple(rows),
    )
    console.print(results.to_table(comparison))
    if json_path:
        json_path.write_text(json.dumps(results.to_json(comparison), indent=1) + "\n", encoding="utf-8")
    if markdown_path:
        markdown_path.write_text(results.to_markdown(comparison), encoding="utf-8")
    if failed:
        raise click.ClickException(f"rows that failed: {', '.join(failed)}")


def _run_benchmark(
    benchmark: Benchmark, kinds: tuple[ServerKind, ...], *, rounds: int, quick: bool, cores: Cores
) -> results.RowResult:
    """Run one benchmark. Benchmarks of pycluster-only features run without a peer."""
    if isinstance(benchmark, PyclusterBenchmark):
        kinds = kinds[:1]
        if kinds[0].name != "pycluster":
            raise servers.BenchError("this row can only be measured with pycluster")
    by_server = measure(benchmark, kinds, rounds=rounds, quick=quick, cores=cores)
    return results.build_row_result(benchmark, *by_server)


def _summary_line(row: results.RowResult) -> str:
    """Format the metrics of a benchmark as one line."""
    return ", ".join(
        f"{result.figure.name} {results.format_number(result.subject_median)} {result.figure.unit}"
        + (f" ({result.ratio:.2f}x)" if result.ratio is not None else "")
        for result in row.figures
    )


if __name__ == "__main__":
    main()

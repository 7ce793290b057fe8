"""The command line of ``scripts/bench growth``."""

import contextlib
import json
import resource
from collections.abc import Sequence
from pathlib import Path

import attrs
import click

from pycluster.bench.compare import UnknownBenchmarkError
from pycluster.bench.entry_point import BenchCommand, log, output_option, run_command
from pycluster.bench.errors import BenchError
from pycluster.bench.growth.cases import Dimension, Interface
from pycluster.bench.growth.dimensions import DIMENSIONS
from pycluster.bench.growth.runner import Case, Servers, list_cases, run_dimension
from pycluster.bench.growth.verdicts import Result, to_markdown
from pycluster.bench.results import describe_machine


@click.command(cls=BenchCommand)
@click.option(
    "--only", metavar="DIMENSION[/OPERATION]", multiple=True, help="Select by name or prefix. Repeatable."
)
@click.option(
    "--via",
    type=click.Choice([interface.value for interface in Interface]),
    multiple=True,
    help="Use only this interface. Repeatable.",
)
@click.option("--list", "is_listing", is_flag=True, help="List the operations instead of measuring them.")
@output_option("--json", "json_path", description="Write all results to this file as JSON.")
@output_option("--markdown", "markdown_path", description="Write all results to this file as a table.")
def main(
    only: Sequence[str],
    via: Sequence[str],
    is_listing: bool,
    json_path: Path | None,
    markdown_path: Path | None,
) -> None:
    """Measure the CPU time and AOF bytes of operations at a small size and at 10 to 100 times that size.

    A cost that more than triples is flagged. An operation that must touch everything may instead grow with
    the size, and take 2.5 times the CPU time of Valkey or Redis. The command prints the flags that a second
    measurement confirms. The exit status is 1 if there is a flag or an operation fails.
    """
    selected = _select(only, via)
    if is_listing:
        for dimension, cases in selected:
            for name in dict.fromkeys(name for name, _ in cases):
                click.echo(f"{dimension.name}/{name}")
        return
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    results: list[Result] = []
    failures: list[str] = []
    with contextlib.closing(Servers()) as servers:
        for dimension, cases in selected:
            try:
                measured = run_dimension(dimension, cases, servers.measure)
            except (BenchError, OSError) as exc:
                failures.append(f"{dimension.name} failed: {exc}")
                log(failures[-1])
            else:
                results += measured
                log(f"{dimension.name}: {sum(bool(each.flags) for each in measured)} of {len(cases)} flagged")
            _save(results, failures, json_path, markdown_path)
    if flagged := [result for result in results if result.flags]:
        click.echo(to_markdown(flagged) + "\n")
    click.echo("\n".join([*failures, f"{len(flagged)} of {len(results)} cases are flagged."]))
    if flagged or failures:
        raise SystemExit(1)


def _select(only: Sequence[str], via: Sequence[str]) -> list[tuple[Dimension, list[Case]]]:
    cases = [
        (f"{dimension.name}/{name}", dimension, (name, interface))
        for dimension in DIMENSIONS
        for name, interface in list_cases(dimension)
        if not via or interface in via
    ]
    for prefix in only:
        if not any(path.startswith(prefix) for path, _, _ in cases):
            raise UnknownBenchmarkError(f"no operation matches {prefix}: --list shows the names")
    selected: dict[str, tuple[Dimension, list[Case]]] = {}
    for path, dimension, case in cases:
        if not only or path.startswith(tuple(only)):
            selected.setdefault(dimension.name, (dimension, []))[1].append(case)
    return list(selected.values())


def _save(
    results: Sequence[Result], failures: Sequence[str], json_path: Path | None, markdown_path: Path | None
) -> None:
    """Rewrite the output files, so that an interrupted run is usable."""
    if json_path is not None:
        rows = [attrs.asdict(result) | {"flags": result.flags} for result in results]
        report = {"machine": describe_machine(), "results": rows, "failures": failures}
        json_path.write_text(json.dumps(report, indent=1) + "\n", encoding="utf-8")
    if markdown_path is not None:
        markdown_path.write_text("\n\n".join([to_markdown(results), *failures]) + "\n", encoding="utf-8")


if __name__ == "__main__":
    run_command(main, "scripts/bench growth")

"""``scripts/bench publish``: write saved results into the complete report and the summary."""

import itertools
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

import attrs
import click

from pycluster.bench import pages, published_runs, results_file
from pycluster.bench.definitions.kinds.metrics import COMMIT_PREFIX, FLOOR_SERVER
from pycluster.bench.definitions.report import HEADLINE_ROWS, RELEASE_RATIO_MAX
from pycluster.bench.entry_point import BenchCommand, run_command
from pycluster.bench.errors import BenchError
from pycluster.bench.published_runs import Published, PublishedRun, summarize
from pycluster.bench.results import Comparison, format_estimate, judge, markdown_table
from pycluster.bench.servers import REPOSITORY_ROOT

RUNS, SECTIONS = "bench/published/runs.json", "bench/published/sections.toml"
CHANGELOG = "CHANGELOG.md"
INPUTS = (RUNS, SECTIONS, CHANGELOG, pages.PAGE)


@click.command(cls=BenchCommand)
@click.argument("paths", metavar="[FILE]...", nargs=-1, type=click.Path(dir_okay=False, path_type=Path))
@click.option(
    "--root", type=click.Path(file_okay=False, path_type=Path), default=REPOSITORY_ROOT, hidden=True
)
def main(paths: tuple[Path, ...], root: Path) -> None:
    """Write the results of `scripts/bench --json FILE` into the documentation.

    Each file gets its own table, even if files have rows in common. Rows that no file has keep their
    published values. The CPU table and its chart come from the first file that has all headline rows. If a
    file has the floor server, its comparison with the speed goals is printed.

    Without FILE, only regenerates the pages from bench/published/.
    """
    try:
        comparisons = [_load_publishable(path) for path in paths]
        headline = next(filter(_has_headline, comparisons), None)
        files = {name: (root / name).read_text(encoding="utf-8") for name in INPUTS}
        published = published_runs.from_json(files[RUNS])
        peer_names = _release_names(files[CHANGELOG])
        published = update_runs(published, comparisons, headline, peer_names)
        generated = pages.render(published, files[SECTIONS], files[pages.PAGE])
        for name, text in {**generated, RUNS: published_runs.to_json(published)}.items():
            (root / name).write_text(text, encoding="utf-8")
    except ValueError as exc:
        raise click.ClickException(str(exc)) from exc
    for path, comparison in zip(paths, comparisons, strict=True):
        suffix = " and the headline" if comparison is headline else ""
        click.echo(f"{path}: published {len(comparison.rows)} rows{suffix}")
        if FLOOR_SERVER in comparison.peers:
            click.echo(_peer_goals(comparison, peer_names))


def _load_publishable(path: Path) -> Comparison:
    """Read a saved comparison. Raises `BenchError` unless it is a full measurement of this checkout."""
    comparison = results_file.load(path)
    if comparison.quick:
        raise BenchError(f"{path} is a smoke test: measure again without --quick")
    if comparison.subject.partition(" ")[0] != "pycluster":
        raise BenchError(f"{path} has the results of {comparison.subject}: measure again without --subject")
    if not comparison.rows:
        raise BenchError(f"{path} has no rows: measure again")
    return comparison


def update_runs(
    published: Published,
    comparisons: Sequence[Comparison],
    headline: Comparison | None,
    peer_names: Mapping[str, str],
) -> Published:
    """Add a run for each comparison, and remove their rows from the runs that were published earlier."""
    names = {row.work.name for comparison in comparisons for row in comparison.rows}
    earlier = (_with_rows(run, {row.name for row in run.rows} - names) for run in published.runs)
    runs = (*(summarize(each, peer_names) for each in comparisons), *(run for run in earlier if run.rows))
    if headline is None:
        return attrs.evolve(published, runs=runs)
    return Published(
        runs=runs,
        headline=_with_rows(summarize(headline, peer_names), set(pages.SUMMARIES[pages.CPU].rows)),
    )


def _has_headline(comparison: Comparison) -> bool:
    return {row.work.name for row in comparison.rows}.issuperset(HEADLINE_ROWS)


def _with_rows(run: PublishedRun, names: set[str]) -> PublishedRun:
    return attrs.evolve(run, rows=tuple(row for row in run.rows if row.name in names))


def _release_names(changelog: str) -> dict[str, str]:
    """Map the peer name of each release's commit to a name with its version."""
    releases = re.findall(r"^## (\S+) \(([0-9a-f]{8})[0-9a-f]*\)$", changelog, re.MULTILINE)
    return {f"{COMMIT_PREFIX}{commit}": f"pycluster {version}" for version, commit in releases}


def _peer_goals(comparison: Comparison, peer_names: Mapping[str, str]) -> str:
    lines = []
    for row in comparison.rows:
        for result in row.figures:
            if (goal := result.figure.peer_goal) is None:
                continue
            ratios = [
                ratio for name, ratio in comparison.ratios(result).items() if name.startswith(goal.peers)
            ]
            if ratios:
                worst = max(ratios, key=lambda ratio: ratio.median)
                verdict = judge(worst.median, goal.floor, goal.target)
                limits = (f"{goal.floor:g}x", f"{goal.target:g}x", verdict)
                lines.append(
                    [f"`{row.work.name}`", goal.title, format_estimate(worst, is_ratio=True), *limits]
                )
    headings = ("Benchmark", "CPU time relative to", "Ratio", "Floor", "Target", "Reached")
    commits = (name for name in comparison.peers if name.startswith(COMMIT_PREFIX))
    table = markdown_table(headings, lines, text_columns=2)
    summaries = (_release_summary(comparison, name, peer_names.get(name, name)) for name in commits)
    return "\n\n".join((table, *summaries))


def _release_summary(comparison: Comparison, commit: str, title: str) -> str:
    """Classify the rows by their first metric that has an interval, relative to `RELEASE_RATIO_MAX`."""
    within: list[str] = []
    undecided: list[str] = []
    beyond: list[str] = []
    for row in comparison.rows:
        ratios = ((each.figure, comparison.ratios(each).get(commit)) for each in row.figures)
        for metric, ratio in itertools.islice(((m, r) for m, r in ratios if r and r.has_interval), 1):
            best, worst = (
                (ratio.low, ratio.high) if metric.better == "lower" else (1 / ratio.high, 1 / ratio.low)
            )
            name = f"`{row.work.name}`"
            if worst <= RELEASE_RATIO_MAX:
                within.append(name)
            else:
                (beyond if best > RELEASE_RATIO_MAX else undecided).append(name)
    groups = {"Within the floor": within, "The interval includes the floor": undecided, "Missed": beyond}
    items = (f"- **{group}:** {', '.join(names) or 'none'}." for group, names in groups.items())
    return "\n".join((f"Every row has a floor of {RELEASE_RATIO_MAX}x the cost of {title}:", "", *items))


if __name__ == "__main__":
    run_command(main, "scripts/bench publish")

"""``scripts/bench cached``: the client CPU time of a cached function's hits and misses."""

import asyncio
import importlib.metadata
import itertools
import platform
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import attrs
import click

from pycluster.bench import pages, results, servers
from pycluster.bench.cached import contenders
from pycluster.bench.cached.cases import Case, make_cases
from pycluster.bench.compare import UnknownBenchmarkError
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.metrics import Metric
from pycluster.bench.entry_point import BenchCommand, log, run_command

BLOCK: Final = "cached-functions"
PAGE_PATH: Final = servers.REPOSITORY_ROOT / pages.PAGE
ATTEMPTS_MAX: Final = 3
"""A row that misses its floor is measured again, because other processes can disturb it."""
_CPU: Final = "client's cpu"


@click.command(cls=BenchCommand)
@click.argument("names", metavar="[CASE]...", nargs=-1)
@click.option("--quick", is_flag=True, help="Smoke test with one round, which ignores the floors.")
@click.option("--publish", is_flag=True, help=f"Write the table into {pages.PAGE}.")
def main(names: tuple[str, ...], quick: bool, publish: bool) -> None:
    """Compare `cached` with hand-written redis-py code and with cashews, which both use Valkey.

    The cases are dict, model, list, argument and array. The exit status is 1 if a ratio to the hand-written
    code misses its floor.
    """
    if publish and (names or quick):
        raise click.UsageError("--publish needs a complete run: omit the cases and --quick")
    cases = {case.name: attrs.evolve(case, rounds=1) if quick else case for case in make_cases()}
    if unknown := set(names) - cases.keys():
        raise UnknownBenchmarkError(f"unknown case {min(unknown)}; choose from {', '.join(cases)}")
    with (
        servers.running_server(servers.server_kind("pycluster"), core=None) as node,
        servers.running_server(servers.server_kind("valkey"), core=None) as valkey,
    ):
        selected = [cases[name] for name in names or cases]
        rows = asyncio.run(_measure_all(selected, node.port, valkey.port, 1 if quick else ATTEMPTS_MAX))
    comparison = results.compare_sides(contenders.SIDES, rows, quick=quick)
    results.wide_console().print(results.to_table(comparison, with_peer_values=True))
    if publish:
        _write_table(PAGE_PATH, comparison)
    if not quick and any(comparison.verdict(row.figures[0]) == "missed" for row in rows):
        raise SystemExit(1)


async def _measure_all(
    cases: Sequence[Case], node_port: int, valkey_port: int, attempts: int
) -> list[results.RowResult]:
    rows = []
    async with contenders.connect(node_port, valkey_port) as clients:
        for case, is_async, is_hit in itertools.product(cases, (False, True), (True, False)):
            call = f"{'async ' if is_async else ''}{'hit' if is_hit else 'miss'}"
            floor = getattr(case.floors, call.replace(" ", "_"))
            benchmark = Benchmark(
                name=f"cached-{case.name}-{call.replace(' ', '-')}",
                title=f"{case.title}, {call}",
                figures=(Metric(name=_CPU, unit="us", floor=floor),),
            )
            log(benchmark.title)
            for _ in range(attempts):
                cpu_us = await contenders.measure(case, clients, is_async=is_async, is_hit=is_hit)
                if cpu_us[contenders.PYCLUSTER] <= floor * cpu_us[contenders.BY_HAND]:
                    break
            sides = ([{_CPU: cpu_us[side]}] if side in cpu_us else [] for side in contenders.SIDES)
            rows.append(results.build_row_result(benchmark, *sides))
    return rows


def _write_table(path: Path, comparison: results.Comparison) -> None:
    """Replace this suite's block in the page at ``path``."""
    lines = []
    for row in comparison.rows:
        (result,) = row.figures
        ratios = (result.ratio(peer) for peer in range(len(comparison.peers)))
        cells = (f"{ratio.median:.2f}x" if ratio else "" for ratio in ratios)
        lines.append([row.work.title, results.format_number(result.value.median), *cells])
    headings = ["Call", "CPU time, us", *(f"Ratio to {peer}" for peer in comparison.peers)]
    packages = ("pycluster", "redis", "cashews", "pydantic")
    versions = ", ".join(f"{name} {importlib.metadata.version(name)}" for name in packages)
    text = (
        f"{results.markdown_table(headings, lines, text_columns=1)}\n\n"
        f"{versions}, Python {platform.python_version()}. "
        f"Measured on {comparison.date}: {comparison.machine}."
    )
    page = pages.replace_block(pages.PAGE, path.read_text(encoding="utf-8"), BLOCK, text)
    path.write_text(page, encoding="utf-8")


if __name__ == "__main__":
    run_command(main, "scripts/bench cached")

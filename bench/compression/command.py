"""``scripts/bench compression``: run the parts of the benchmark and print their tables."""

from pathlib import Path

import click

from pycluster.bench import results, servers
from pycluster.bench.compression.datasets import DATASETS
from pycluster.bench.compression.sides import Side
from pycluster.bench.compression.suite import PARTS, Suite
from pycluster.bench.entry_point import BenchCommand, output_option, run_command
from pycluster.bench.intervals import SAMPLES_MIN
from pycluster.bench.runners.setup import choose_cores

_QUICK_SCALE = 0.05


@click.command(cls=BenchCommand)
@click.option(
    "--only", multiple=True, type=click.Choice(list(PARTS)), help="Run only this part; may be repeated."
)
@click.option(
    "--data",
    multiple=True,
    type=click.Choice([dataset.name for dataset in DATASETS]),
    help="Use only this data set; may be repeated [default: all; for pauses and hitrate: cities].",
)
@click.option("--commit", "checkout", metavar="REV", help="Also compare the setting off with this commit.")
@click.option(
    "--rounds", type=click.IntRange(1, 100), help=f"Rounds of the CPU part [default: {SAMPLES_MIN}]."
)
@click.option("--quick", is_flag=True, help="Smoke test with one round and a twentieth of the keys.")
@output_option("--markdown", "markdown_path", description="Also write the tables to this file.")
def main(
    only: tuple[str, ...],
    data: tuple[str, ...],
    checkout: str | None,
    rounds: int | None,
    quick: bool,
    markdown_path: Path | None,
) -> None:
    """Compare pycluster with `value-compression` on and off, and with Valkey.

    The first run downloads the public data sets with pip and apt-get into build/bench-data.

    \b
    Examples:
      scripts/bench compression --quick --data sessions
      scripts/bench compression --only cpu --data cities --rounds 12
      scripts/bench compression --only cpu --data random --commit HEAD~1
    """
    pycluster, valkey = servers.server_kind("pycluster"), servers.server_kind("valkey")
    before = servers.commit_kind(Path(checkout)) if checkout else None
    suite = Suite(
        on=Side("compression on", pycluster, is_compressing=True),
        off=Side("compression off", pycluster),
        valkey=Side(servers.query_server_version(valkey), valkey),
        before=Side(f"pycluster {Path(checkout).name[:8]}", before) if checkout and before else None,
        selected=[dataset for dataset in DATASETS if dataset.name in data],
        cores=choose_cores(None, None),
        rounds=rounds or (1 if quick else SAMPLES_MIN),
        scale=_QUICK_SCALE if quick else 1.0,
    )
    tables = []
    for name in dict.fromkeys(only or PARTS):
        click.echo(f"measuring {name}", err=True)
        for comparison in PARTS[name](suite):
            results.wide_console().print(results.to_table(comparison))
            tables.append(results.to_markdown(comparison))
            if markdown_path:
                markdown_path.write_text("\n".join(tables), encoding="utf-8")


if __name__ == "__main__":
    run_command(main, "scripts/bench compression")

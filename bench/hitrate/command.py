"""``scripts/bench hitrate``: print a table of hit rates."""

from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from importlib.util import find_spec
from pathlib import Path

import click
from rich.console import Console

from pycluster.bench.entry_point import BenchCommand, output_option, run_command
from pycluster.bench.hitrate.failover import column_names, measure_failover
from pycluster.bench.hitrate.limits import verdicts
from pycluster.bench.hitrate.recorded import read_recording
from pycluster.bench.hitrate.replay import ServerCache
from pycluster.bench.hitrate.results import ReplayResult, build_table, save_plot
from pycluster.bench.hitrate.simulators import LIBCACHESIM_POLICIES, Caffeine, SimulatedCache
from pycluster.bench.hitrate.traces import Trace, fixed_traces, mixed_traces, session_traces
from pycluster.bench.results import wide_console

_OUTPUT_WIDTH = 200
_QUICK_SCALE = 0.1
# Number of concurrent replays. Paced replays sleep most of the time.
_CONCURRENT_REPLAYS = 16

type Cache = ServerCache | SimulatedCache | Caffeine
CACHES: tuple[Cache, ...] = (
    *(ServerCache("pycluster", f"allkeys-{name}") for name in ("s3fifo", "wtinylfu", "lru", "lfu")),
    *(ServerCache("valkey", f"allkeys-{name}") for name in ("lru", "lfu")),
    *map(SimulatedCache, LIBCACHESIM_POLICIES),
    Caffeine(),
)


@click.command(cls=BenchCommand)
@click.argument("files", nargs=-1, type=click.Path(path_type=Path, dir_okay=False))
@click.option(
    "--entries",
    type=click.IntRange(min=10),
    multiple=True,
    help="Cache capacity in entries [default: 1 % and 10 % of the keys].",
)
@click.option(
    "--only", multiple=True, metavar="NAME", help="Run only caches whose name contains this; may be repeated."
)
@click.option(
    "--trace", "names", multiple=True, metavar="NAME", help="Replay only this trace; may be repeated."
)
@click.option("--quick", is_flag=True, help="Use a tenth of the requests and keys.")
@click.option(
    "--failover", is_flag=True, help="Compare each server with its promoted replica, halfway through a trace."
)
@output_option("--picture", description="Also save a chart to this .svg or .png file.")
def main(
    files: tuple[Path, ...],
    entries: tuple[int, ...],
    only: tuple[str, ...],
    quick: bool,
    failover: bool,
    picture: Path | None,
    names: tuple[str, ...] = (),
) -> None:
    """Compare the hit rates of eviction policies.

    Replays traces through pycluster, Valkey, libcachesim and Caffeine. FILES contain one key per line, or
    MONITOR output. Without FILES, deterministic synthetic traces are used.

    \b
    Examples:
      scripts/bench hitrate --quick
      scripts/bench hitrate monitor.log --entries 10000
      scripts/bench hitrate --only s3fifo --failover
      scripts/bench hitrate --only s3fifo --picture hitrate.svg
    """
    if picture is not None and picture.suffix not in (".svg", ".png"):
        raise click.UsageError("--picture must be an .svg or .png file")
    if picture is not None and find_spec("matplotlib") is None:
        raise click.UsageError("--picture requires matplotlib: pip install matplotlib")
    console = wide_console(_OUTPUT_WIDTH)
    available = [cache for cache in CACHES if not failover or isinstance(cache, ServerCache)]
    caches = _installed_caches(
        [cache for cache in available if not only or any(_name_matches(cache.name, part) for part in only)],
        console,
    )
    if not caches:
        raise click.UsageError(
            f"--only matches no installed cache; choose from {', '.join(cache.name for cache in available)}"
        )
    traces = _select_traces(_load_traces(files, quick=quick, console=console), names)
    if failover:
        servers = [cache for cache in caches if isinstance(cache, ServerCache)]
        rows = _replay_failovers(traces, entries, servers)
        columns = [name for cache in servers for name in column_names(cache)]
    else:
        rows, columns = _replay(traces, entries, caches), [cache.name for cache in caches]
    console.print(build_table(rows, columns))
    if not (files or entries or names or quick or failover):
        console.print(*verdicts(rows), sep="\n")
    if picture is not None:
        save_plot(rows, picture)


def _name_matches(name: str, part: str) -> bool:
    """Return whether ``name`` contains ``part``, ignoring case and dashes: ``s3fifo`` matches ``S3-FIFO``."""
    return part.lower().replace("-", "") in name.lower().replace("-", "")


def _installed_caches(caches: list[Cache], console: Console) -> list[Cache]:
    """Return the caches that can run, and print the missing dependency of each cache that cannot run."""
    for cache in caches:
        if missing := cache.missing_dependency():
            console.print(f"skipping {cache.name}, which requires {missing}")
    return [cache for cache in caches if not cache.missing_dependency()]


def _load_traces(files: Iterable[Path], *, quick: bool, console: Console) -> list[Trace]:
    traces = []
    for path in files:
        recording = read_recording(path)
        if recording.malformed_lines:
            lines = (
                f"skipped {recording.malformed_lines:,} malformed lines, starting at line "
                f"{recording.first_malformed_line}"
            )
            console.print(f"{path}: {lines}")
        traces.append(recording.trace)
    scale = _QUICK_SCALE if quick else 1.0
    return traces or [*fixed_traces(scale), *session_traces(scale), *mixed_traces(scale)]


def _select_traces(traces: list[Trace], names: tuple[str, ...]) -> list[Trace]:
    """Select the traces that ``--trace`` names, or all of them."""
    known = [trace.name for trace in traces]
    if unknown := [name for name in names if name not in known]:
        raise click.UsageError(f"unknown trace {unknown[0]!r}; choose from {', '.join(known)}")
    return [trace for trace in traces if not names or trace.name in names]


def _replay(traces: list[Trace], entries: tuple[int, ...], caches: list[Cache]) -> list[ReplayResult]:
    with ThreadPoolExecutor(_CONCURRENT_REPLAYS) as threads:
        submitted = [
            (trace, size, {cache.name: threads.submit(cache.count_hits, trace, size) for cache in caches})
            for trace in traces
            for size in dict.fromkeys(entries or trace.entries)
        ]
        rows = []
        for trace, size, results in submitted:
            hits = {name: result.result() for name, result in results.items()}
            rates = {name: 100 * count / len(trace.keys) for name, count in hits.items() if count is not None}
            rows.append(ReplayResult(trace.name, size, rates))
        return rows


def _replay_failovers(
    traces: list[Trace], entries: tuple[int, ...], caches: list[ServerCache]
) -> list[ReplayResult]:
    # Run sequentially, because a lagging replica makes its primary buffer the replication stream.
    rows = []
    for trace in traces:
        for size in dict.fromkeys(entries or trace.entries):
            rates: dict[str, float] = {}
            for cache in caches:
                rates |= measure_failover(cache, trace, size)
            rows.append(ReplayResult(trace.name, size, rates))
    return rows


if __name__ == "__main__":
    run_command(main, "scripts/bench hitrate")

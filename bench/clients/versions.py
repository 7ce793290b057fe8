"""``scripts/bench client --commit REV``: compare the client's CPU time with that of an earlier commit."""

import os
import statistics
import subprocess
import sys
import sysconfig
from contextlib import ExitStack
from pathlib import Path

import click
from rich.table import Table

from pycluster.bench import results, servers
from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.clients import cpu_worker
from pycluster.bench.entry_point import BenchCommand, run_command
from pycluster.bench.errors import BenchError
from pycluster.bench.intervals import SAMPLES_MIN, estimate_median
from pycluster.bench.runners.cluster.lifecycle import running_cluster
from pycluster.bench.runners.setup import choose_cores
from pycluster.client.protocol import accelerator

ROWS_DEFAULT = ("client-pipeline", "client-mget", "client-async-pipeline")
ROUNDS_DEFAULT = 8
LAPS = 3
"""Laps per round, row and client, after one lap to warm up."""
NATIVE, PURE, BASELINE = "native", "pure Python", "baseline"
WORKER_ENVIRONMENT = {
    # All clients get the same libraries. Each interpreter still imports its own editable pycluster.
    "PYTHONPATH": sysconfig.get_path("purelib"),
    # Without cached bytecode, starting the workers would take longer than their laps.
    "PYTHONDONTWRITEBYTECODE": "",
    "PYTHONPYCACHEPREFIX": str(Path(sys.prefix) / "bench-bytecode"),
}


@click.command(cls=BenchCommand)
@click.option("--baseline", type=click.Path(exists=True, path_type=Path), required=True, hidden=True)
@click.option("--baseline-name", required=True, hidden=True)
@click.option("--rounds", type=click.IntRange(SAMPLES_MIN, 100), default=ROUNDS_DEFAULT, show_default=True)
@click.option(
    "--only", type=click.Choice(cpu_worker.ROWS), multiple=True, help="The row to run; may be repeated."
)
def main(baseline: Path, baseline_name: str, rounds: int, only: tuple[str, ...]) -> None:
    """Compare the CPU time of the client, with and without its accelerator, with that of another commit.

    The three clients run alternating laps against one cluster. Each round starts new processes and is one
    sample of each ratio.
    """
    if not accelerator.IS_NATIVE:
        raise click.ClickException("the native accelerator is not in use: unset PYCLUSTER_PURE_PYTHON")
    rows = only or ROWS_DEFAULT
    with (
        running_cluster(servers.server_kind("pycluster"), 2_000) as ports,
        pinned_to_core(choose_cores(None, None).load),
    ):
        samples = [_run_round(baseline / ".venv/bin/python", ports[0], rows) for _ in range(rounds)]
    table = Table(title=f"Client CPU per command or key: medians of {rounds} rounds, with 95 % intervals")
    ratios = ((NATIVE, BASELINE), (PURE, BASELINE), (NATIVE, PURE))
    headings = [f"{client}, us" for client in (NATIVE, PURE, BASELINE)] + list(map(" / ".join, ratios))
    for heading in ("row", *headings):
        table.add_column(heading.replace(BASELINE, baseline_name))
    for row in rows:
        times_us = [
            statistics.median(sample[row, client] for sample in samples)
            for client in (NATIVE, PURE, BASELINE)
        ]
        estimates = [
            estimate_median([sample[row, subject] / sample[row, peer] for sample in samples])
            for subject, peer in ratios
        ]
        table.add_row(
            row,
            *(f"{time_us:.2f}" for time_us in times_us),
            *(f"{ratio.median:.2f} ({ratio.low:.2f} to {ratio.high:.2f})" for ratio in estimates),
        )
    results.wide_console().print(table)


def _run_round(baseline_python: Path, port: int, rows: tuple[str, ...]) -> dict[tuple[str, str], float]:
    """Return the CPU time by row and client. The mean of the laps includes garbage collection."""
    clients = {
        NATIVE: (sys.executable, ""),
        PURE: (sys.executable, "1"),
        BASELINE: (str(baseline_python), ""),
    }
    times_us = {(row, client): 0.0 for row in rows for client in clients}
    with ExitStack() as stack:
        workers = [
            (client, stack.enter_context(_start_worker(python, port, pure_python)))
            for client, (python, pure_python) in clients.items()
        ]
        for row in rows:
            for _client, worker in workers:
                _run_lap(worker, row)
            for _ in range(LAPS):
                workers.append(workers.pop(0))  # each client runs first equally often
                for client, worker in workers:
                    times_us[row, client] += _run_lap(worker, row) / LAPS
    return times_us


def _start_worker(python: str, port: int, pure_python: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [python, "-P", cpu_worker.__file__, str(port)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env=os.environ | WORKER_ENVIRONMENT | {"PYCLUSTER_PURE_PYTHON": pure_python},
    )


def _run_lap(worker: subprocess.Popen[str], row: str) -> float:
    assert worker.stdout is not None
    print(row, file=worker.stdin, flush=True)
    reply = worker.stdout.readline()
    if not reply:
        raise BenchError(f"a client failed in row {row}; its error is shown above")
    return float(reply)


if __name__ == "__main__":
    run_command(main, "scripts/bench client --commit REV")

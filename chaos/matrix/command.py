"""Runs a selection of the matrix and prints its report."""

import logging
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from pycluster.chaos.matrix.cells import Cell, Result, Status
from pycluster.chaos.matrix.deployments import probe_capabilities
from pycluster.chaos.matrix.report import Table, describe_counts, describe_problems
from pycluster.chaos.matrix.runner import run_matrix
from pycluster.chaos.matrix.selection import Selection
from pycluster.chaos.runner import interrupt_on_signals
from pycluster.supervisor.errors import SupervisorError


def run_and_report(
    selection: Selection, *, seed: int, single_host: bool, logs: Path | None, echo: Callable[[str], None]
) -> None:
    """Run the selected cells. Raises `SupervisorError` unless some have run, and all of those passed."""
    # The patterns log every outage, which would otherwise go to standard error.
    logging.getLogger("pycluster.client").addHandler(logging.NullHandler())
    table, begin = Table(selection), time.monotonic()
    echo("\n".join([f"seed {seed}", *table.header()]))
    results: dict[Cell, Result] = {}
    rows = run_matrix(selection, probe_capabilities(single_host=single_host), seed, logs)
    try:
        with interrupt_on_signals(), closing(rows):
            for event, row in rows:
                results |= row
                echo(table.row(event, row, time.monotonic() - begin))
                begin = time.monotonic()
    finally:
        echo("\n".join(["", *describe_problems(results), *describe_counts(results)]))
    for status, problem in (
        (Status.VIOLATED, "an invariant was violated"),
        (Status.INCONCLUSIVE, "a cell was inconclusive"),
    ):
        if cell := next((cell for cell, result in results.items() if result.status is status), None):
            options = f"--cell {cell} --seed {seed}{' --single-host' if single_host else ''}"
            raise SupervisorError(f"{problem}; replay it with `pycluster chaos --matrix {options}`")
    if not any(result.status is Status.PASSED for result in results.values()):
        raise SupervisorError("none of the selected cells can run")

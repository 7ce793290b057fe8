"""Measure the batches of a comparison within a time budget, and save the results as they arrive."""

import itertools
import traceback
from collections.abc import Sequence
from pathlib import Path

import attrs
import click

from pycluster.bench import results_file
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.errors import BenchError
from pycluster.bench.intervals import SAMPLES_MIN
from pycluster.bench.results import Comparison, RowResult, format_estimate, format_number
from pycluster.bench.runners.rounds import measure_rounds
from pycluster.bench.runners.setup import Cores
from pycluster.bench.servers import ServerKind
from pycluster.runtime import clock
from pycluster.supervisor.errors import SupervisorError


@attrs.define(kw_only=True)
class ComparisonRun:
    """A comparison in progress.

    Attributes:
        comparison: The results so far, which are also in ``json_path``.
        deadline_ms: No round starts after this monotonic time, except the first.
        failed: The names of the rows that failed.
    """

    comparison: Comparison
    cores: Cores
    json_path: Path | None
    deadline_ms: float
    failed: list[str] = attrs.field(factory=list)
    _start_ms: float = attrs.field(factory=lambda: clock.monotonic_ms(), init=False)

    def measure(self, batch: Sequence[Benchmark], kinds: Sequence[ServerKind | None], rounds: int) -> None:
        """Measure a batch. If it fails early, measure its rows separately, so that only one row is lost.

        Raises:
            click.ClickException: The results cannot be saved.
        """
        if self._is_out_of_time():
            return
        click.echo(", ".join(benchmark.name for benchmark in batch), err=True)
        quick, completed_rounds = self.comparison.quick, 0
        try:
            measured = measure_rounds(batch, kinds, quick=quick, cores=self.cores, on_row=self._record)
            for _ in itertools.islice(measured, rounds):
                completed_rounds += 1
                if self._is_out_of_time():
                    break
        except click.ClickException:
            raise
        except Exception as exc:
            # Ctrl-C also reaches the servers, which can make the cleanup fail.
            if _follows_interrupt(exc):
                raise KeyboardInterrupt from exc
            # A full run is slow, so not even a bug in one runner may end it.
            is_expected = isinstance(exc, BenchError | SupervisorError | OSError)
            click.echo(f"  failed: {exc if is_expected else traceback.format_exc()}", err=True)
        else:
            return
        if len(batch) == 1 or completed_rounds >= SAMPLES_MIN or self._is_out_of_time():
            self.failed += (benchmark.name for benchmark in batch)
            return
        for benchmark in batch:
            self.measure([benchmark], kinds, rounds)

    def _is_out_of_time(self) -> bool:
        has_started = bool(self.comparison.rows or self.failed)
        return has_started and clock.monotonic_ms() >= self.deadline_ms

    def _record(self, row: RowResult) -> None:
        """Save and print a row's results. A repeated row keeps the attempt that has more rounds."""
        rows = {each.work.name: each for each in self.comparison.rows}
        if row.rounds >= rows.get(row.work.name, row).rounds:
            rows[row.work.name] = row
        self.comparison = attrs.evolve(self.comparison, rows=tuple(rows.values()))
        if self.json_path:
            try:
                results_file.save(self.comparison, self.json_path)
            except OSError as exc:
                raise click.ClickException(f"cannot write {self.json_path}: {exc.strerror}") from exc
        elapsed_s = (clock.monotonic_ms() - self._start_ms) / 1_000
        click.echo(f"{elapsed_s:5.0f} s  round {row.rounds}  {_summary_line(self.comparison, row)}", err=True)


def _follows_interrupt(error: BaseException | None) -> bool:
    """Return whether the error was raised during the handling of a `KeyboardInterrupt`."""
    while error is not None and not isinstance(error, KeyboardInterrupt):
        error = error.__context__
    return error is not None


def _summary_line(comparison: Comparison, row: RowResult) -> str:
    """Format the first metric of a benchmark as one line."""
    result = row.figures[0]
    value = f"{result.figure.name} {format_number(result.value.median)} {result.figure.unit}"
    ratios = comparison.ratios(result).items()
    parts = (f"{format_estimate(ratio, is_ratio=True)} of {name}" for name, ratio in ratios)
    return f"{row.work.name}: {', '.join((value, *parts))}"

"""The command line and the report of a suite whose peers or sizes do not fit the table of benchmarks."""

import argparse
import contextlib
import pkgutil
import signal
import sys
from collections.abc import Callable, Generator, Mapping, Sequence, Sized
from functools import partial

import attrs

from pycluster.bench import results
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.metrics import Metric
from pycluster.bench.entry_point import EXIT_INTERRUPTED, log
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.laps import run_laps
from pycluster.bench.runners.setup import Measurements
from pycluster.supervisor.errors import SupervisorError

OURS = "pycluster"
BATCH_METRIC = "cpu per op (us)"


@attrs.frozen
class Row:
    """The laps of each side, with the subject first. A metric's name ends with its unit in parentheses."""

    title: str
    laps: Mapping[str, Sequence[Measurements]]


type Rows = Generator[Row]
type Sides[Batch: Sized] = Mapping[str, Callable[[Batch], int]]
"""The function of each side, which runs a batch and returns its CPU time in nanoseconds."""


def own_row(title: str, *laps: Measurements) -> Row:
    """Return a row without a peer."""
    return Row(title, {OURS: laps})


def compare_batches[Batch: Sized](title: str, sides: Sides[Batch], batches: Sequence[Batch]) -> Row:
    """Run each batch as one lap of every side, in alternating order."""

    def lap(side: Callable[[Batch], int], turn: int) -> Measurements:
        return {BATCH_METRIC: side(batches[turn]) / len(batches[turn]) / 1_000}

    laps = [partial(lap, side) for side in sides.values()]
    measured = run_laps(laps, count=len(batches), first_turn=0, warm_up_turns=0)
    return Row(title, dict(zip(sides, measured, strict=True)))


class Suite:
    """The command `scripts/bench NAME`, whose modules are in the package of the same name."""

    def __init__(self, name: str, description: str) -> None:
        self._name = name
        self._parser = argparse.ArgumentParser(prog=f"scripts/bench {name}", description=description)
        self._parts = self._parser.add_subparsers(required=True, metavar="PART")

    def add_part(self, name: str, function: str, description: str) -> Callable[..., argparse.Action]:
        """Add a subcommand, and return its `add_argument`.

        Args:
            function: ``MODULE:NAME`` of a generator of `Rows`, which receives the options as keywords. It is
                imported on use, so that `--help` and the other parts do not need its libraries.
        """
        parser = self._parts.add_parser(name, help=description, description=description)
        parser.set_defaults(function=f"{__package__}.{self._name}.{function}")
        return parser.add_argument

    def run(self, args: Sequence[str] | None = None) -> None:
        """Run the selected part. Print its results even if it fails or is interrupted."""
        options = vars(self._parser.parse_args(args))
        measure: Callable[..., Rows] = pkgutil.resolve_name(options.pop("function"))
        # Unlike the default action, an exception stops the servers.
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        by_subject: dict[str, list[Row]] = {}
        try:
            with contextlib.closing(measure(**options)) as rows:
                for row in rows:
                    log(f"measured {row.title}")
                    by_subject.setdefault(next(iter(row.laps)), []).append(row)
        except (BenchError, SupervisorError, OSError) as exc:
            sys.exit(f"Error: {exc}")
        except KeyboardInterrupt:
            sys.exit(EXIT_INTERRUPTED)
        finally:
            for table in by_subject.values():
                results.wide_console().print(results.to_table(_comparison(table), with_peer_values=True))


def at_least(minimum: int) -> Callable[[str], int]:
    """Return the `type` of an integer option."""

    def integer(text: str) -> int:
        if int(text) < minimum:
            raise argparse.ArgumentTypeError(f"must be at least {minimum}")
        return int(text)

    return integer


def _comparison(rows: Sequence[Row]) -> results.Comparison:
    sides = list(dict.fromkeys(side for row in rows for side in row.laps))
    built = []
    for row in rows:
        labels = [label.removesuffix(")").rpartition(" (") for label in row.laps[sides[0]][0]]
        metrics = tuple(Metric(name=name, unit=unit) for name, _, unit in labels)
        laps = ([_without_units(lap) for lap in row.laps.get(side, ())] for side in sides)
        built.append(results.build_row_result(Benchmark(name=row.title, title="", figures=metrics), *laps))
    return results.compare_sides(sides, built)


def _without_units(lap: Measurements) -> Measurements:
    return {label.rpartition(" (")[0]: value for label, value in lap.items()}

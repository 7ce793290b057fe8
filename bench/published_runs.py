"""``bench/published/runs.json``: the published medians and ratios of the server benchmarks."""

import json
import re
from collections.abc import Mapping
from typing import Any

import attrs

from pycluster.bench.definitions.ports import PORTS_BENCHMARKS
from pycluster.bench.intervals import Estimate
from pycluster.bench.results import Comparison, RowResult


@attrs.frozen(kw_only=True)
class PublishedMetric:
    """The subject's result for one metric, and its ratio to each peer that ran the benchmark.

    ``peer_value`` is the first peer's own median. Only the ``ports-*`` rows have it.
    """

    name: str
    unit: str
    value: Estimate
    ratios: dict[str, Estimate]
    peer_value: float | None = None

    def ratio_to(self, peer: str) -> Estimate | None:
        """Return the ratio to the peer whose name starts with ``peer``."""
        return next((ratio for name, ratio in self.ratios.items() if name.startswith(peer)), None)


@attrs.frozen(kw_only=True)
class PublishedRow:
    """The results of one benchmark. ``rounds`` is None if their number was not recorded."""

    name: str
    workload: str
    rounds: int | None
    metrics: tuple[PublishedMetric, ...]


@attrs.frozen(kw_only=True)
class PublishedRun:
    """The rows of one run."""

    date: str
    machine: str
    subject: str
    peers: tuple[str, ...]
    rows: tuple[PublishedRow, ...]

    @property
    def caption(self) -> str:
        return f"Measured on {self.date}: {self.machine}."


@attrs.frozen(kw_only=True)
class Published:
    """The contents of the file.

    Attributes:
        runs: All current results, most recently published first.
        headline: The rows of the summary's CPU table and chart, which must come from a single run.
    """

    runs: tuple[PublishedRun, ...]
    headline: PublishedRun


def summarize(comparison: Comparison, peer_names: Mapping[str, str]) -> PublishedRun:
    """Reduce the laps to the metrics that have limits or are documented. ``peer_names`` renames peers."""

    def summarize_row(row: RowResult) -> PublishedRow:
        shown = [each for each in row.figures if each.figure.floor is not None or each.figure.is_documented]
        has_peer_value = row.work in PORTS_BENCHMARKS
        metrics = tuple(
            PublishedMetric(
                name=each.figure.name,
                unit=each.figure.unit,
                value=each.value,
                ratios={peer_names.get(name, name): ratio for name, ratio in comparison.ratios(each).items()},
                peer_value=each.summarize(each.peers[0]).median if has_peer_value and each.peers[0] else None,
            )
            for each in shown or row.figures
        )
        return PublishedRow(name=row.work.name, workload=row.work.title, rounds=row.rounds, metrics=metrics)

    return PublishedRun(
        date=comparison.date,
        machine=comparison.machine,
        subject=comparison.subject,
        peers=tuple(peer_names.get(name, name) for name in comparison.peers),
        rows=tuple(map(summarize_row, comparison.rows)),
    )


def to_json(published: Published) -> str:
    """Serialize the results. Each estimate is one line: ``[median, low, high, samples]``."""

    def encode(value: Any) -> Any:
        if isinstance(value, Estimate):
            return attrs.astuple(value)
        return attrs.asdict(value, recurse=False, filter=lambda field, each: each is not field.default)

    text = json.dumps(published, default=encode, indent=1)
    return re.sub(r"\[\s+([-\d.e,\s]+?)\s+\]", lambda found: f"[{' '.join(found[1].split())}]", text) + "\n"


def from_json(text: str) -> Published:
    """Parse the output of `to_json`."""
    data = json.loads(text)
    return Published(
        runs=tuple(map(_parse_run, data["runs"])),
        headline=_parse_run(data["headline"]),
    )


def _parse_run(run: dict[str, Any]) -> PublishedRun:
    rows = (
        PublishedRow(**{**row, "metrics": tuple(map(_parse_metric, row["metrics"]))}) for row in run["rows"]
    )
    return PublishedRun(**{**run, "peers": tuple(run["peers"]), "rows": tuple(rows)})


def _parse_metric(metric: dict[str, Any]) -> PublishedMetric:
    ratios = {peer: Estimate(*ratio) for peer, ratio in metric["ratios"].items()}
    return PublishedMetric(**{**metric, "value": Estimate(*metric["value"]), "ratios": ratios})

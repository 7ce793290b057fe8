"""The JSON file of a comparison, which holds every lap."""

import json
from pathlib import Path

import attrs

from pycluster.bench.definitions.table import BENCHMARKS
from pycluster.bench.errors import BenchError
from pycluster.bench.results import Comparison, MetricResult, RowResult


def save(comparison: Comparison, path: Path) -> None:
    """Write the comparison. An interruption leaves the previous contents of a regular file intact."""
    text = json.dumps(to_json(comparison), indent=1) + "\n"
    if path.is_symlink() or (path.exists() and not path.is_file()):
        path.write_text(text, encoding="utf-8")
        return
    temporary = path.with_name(f"{path.name}.tmp")
    temporary.write_text(text, encoding="utf-8")
    temporary.replace(path)


def load(path: Path) -> Comparison:
    """Read a saved comparison, with the current titles and limits. Raises `BenchError` if it is invalid."""
    benchmarks = {benchmark.name: benchmark for benchmark in BENCHMARKS}
    try:
        data = json.loads(path.read_text(encoding="utf-8"))
        rows = []
        for row in data["rows"]:
            benchmark, saved = benchmarks[row["name"]], {each["name"]: each for each in row["figures"]}
            figures = tuple(
                MetricResult(
                    figure=metric,
                    subject=tuple(each["subject"]),
                    peers=tuple(tuple(peer["peer"]) for peer in (each, *each["further_peers"])),
                    laps=each["laps"],
                )
                for metric in benchmark.figures
                for each in [saved[metric.name]]
            )
            rows.append(RowResult(work=benchmark, figures=figures))
        return Comparison(**{**data, "further_peers": tuple(data["further_peers"]), "rows": tuple(rows)})
    except (OSError, ValueError, KeyError, TypeError) as exc:
        raise BenchError(f"{path} is not the output of this version's scripts/bench --json: {exc!r}") from exc


def to_json(comparison: Comparison) -> dict[str, object]:
    """Return the comparison as JSON data."""
    rows = [
        {
            "name": row.work.name,
            "title": row.work.title,
            "work": attrs.asdict(row.work, filter=lambda attribute, _: attribute.name != "figures"),
            "figures": [
                {
                    **attrs.asdict(result.figure),
                    "laps": result.laps,
                    "subject": result.subject,
                    **_peer_fields(result, 0),
                    "further_peers": [_peer_fields(result, peer) for peer in range(1, len(comparison.peers))],
                    "verdict": comparison.verdict(result),
                }
                for result in row.figures
            ],
        }
        for row in comparison.rows
    ]
    return {**attrs.asdict(comparison, filter=lambda attribute, _: attribute.name != "rows"), "rows": rows}


def _peer_fields(result: MetricResult, peer: int) -> dict[str, object]:
    ratio = result.ratio(peer)
    return {
        "peer": result.peers[peer] if peer < len(result.peers) else (),
        "ratio": ratio.median if ratio else None,
        "interval": (ratio.low, ratio.high) if ratio and ratio.has_interval else None,
    }

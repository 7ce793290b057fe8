"""Draws the README's chart from the table in docs/benchmarks.md: `python -P bench/readme_chart.py`.

It needs matplotlib, which is not a dependency of the project.
"""

import re
from importlib import import_module
from pathlib import Path

DOCS = Path(__file__).parents[1] / "docs"
ROWS = {
    "get-100-p1": "GET, no pipeline",
    "set-100-p1": "SET, no pipeline",
    "get-100-p16": "GET, pipeline of 16",
    "set-100-p16": "SET, pipeline of 16",
    "hset-p16": "HSET, pipeline of 16",
    "zadd-p16": "ZADD, pipeline of 16",
    "evalsha-p16": "Lua script, pipeline of 16",
    "set-full-s3fifo": "SET with eviction, pipeline of 16",
}


def cpu_relative_to_valkey(page: str, row: str) -> float:
    """Return a row's CPU time per operation divided by Valkey's. Raises `LookupError` if it is missing."""
    found = re.search(rf"^\| `{row}` \|[^|]*\| cpu per op \(us\) \|[^|]*\| ([\d.]+)x", page, re.M | re.I)
    if found is None:
        raise LookupError(f"docs/benchmarks.md has no CPU time for {row}")
    return float(found[1])


def main() -> None:
    """Write docs/images/cpu-per-operation.svg."""
    page = (DOCS / "benchmarks.md").read_text()
    figure = import_module("matplotlib.figure").Figure(figsize=(7.5, 3.2), layout="constrained")
    axes = figure.add_subplot()
    bars = axes.barh(
        list(ROWS.values()), [cpu_relative_to_valkey(page, row) for row in ROWS], color="#2b6cb0"
    )
    axes.bar_label(bars, fmt="%.2f", padding=-30, color="white")
    axes.axvline(1, color="#444444", linestyle="--")
    axes.text(1.01, len(ROWS) - 1, "Valkey 9.1", va="center")
    axes.set(xlim=(0, 1.2), xlabel="Server CPU time per operation, relative to Valkey (lower is better)")
    axes.invert_yaxis()
    axes.spines[["top", "right"]].set_visible(False)
    with import_module("matplotlib").rc_context({"svg.fonttype": "none", "svg.hashsalt": ""}):
        figure.savefig(DOCS / "images/cpu-per-operation.svg", metadata={"Date": None})


if __name__ == "__main__":
    main()

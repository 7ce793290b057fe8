"""Runs the `speed` rows of `scripts/tools/bench-search`."""

import argparse

from pycluster.bench.errors import BenchError
from pycluster.bench.search import speed as rows


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/tools/bench-search speed")
    parser.add_argument("--documents", type=int, default=100_000, help="at least 1,000 (default: 100,000)")
    parser.add_argument("--rows", nargs="+", choices=rows.NAMES, default=rows.NAMES, help="default: all")
    args = parser.parse_args()
    if args.documents < 1_000:
        parser.error("--documents must be at least 1000")
    try:
        rows.run(set(args.rows), args.documents)
    except BenchError as exc:
        raise SystemExit(f"speed: {exc}") from exc


if __name__ == "__main__":
    main()

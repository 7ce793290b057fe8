"""Runs one row of `scripts/tools/bench-search`."""

import argparse
from pathlib import Path

from pycluster.bench.search import embeddings
from pycluster.bench.search import vector_index as rows

DEFAULT_COUNTS = {"knn": 100_000, "scan": 30_000, "stalls": 1_000_000}


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/tools/bench-search")
    parser.add_argument("row", choices=DEFAULT_COUNTS)
    parser.add_argument("--count", type=int, help="the number of vectors in the index, at least 1,000")
    parser.add_argument("--cache", type=Path, required=True, help="the folder that caches the embeddings")
    parser.add_argument("--worker", type=Path, required=True, help="the compiled example bench_worker")
    args = parser.parse_args()
    count = DEFAULT_COUNTS[args.row] if args.count is None else args.count
    if count < 1_000:
        parser.error("--count must be at least 1000")
    run, embedding_count = {
        "knn": (rows.knn, count + count // 2),
        "scan": (rows.scan, count),
        "stalls": (rows.stalls, min(count, 100_000)),
    }[args.row]
    run(args.worker, embeddings.load(rows.QUERY_COUNT + embedding_count, args.cache), count)


if __name__ == "__main__":
    main()

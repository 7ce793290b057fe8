"""Writes embeddings as raw 32-bit floats, for the `sets` row, whose environment has no NumPy."""

import sys
from pathlib import Path

from pycluster.bench.search import embeddings

COUNT = 35_000

if __name__ == "__main__":
    cache, output = map(Path, sys.argv[1:])
    partial = output.with_suffix(".partial")
    embeddings.load(COUNT, cache).astype("<f4").tofile(partial)
    partial.rename(output)

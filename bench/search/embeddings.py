"""Real embeddings, which `embedder.py` computes once."""

import subprocess
from pathlib import Path

import numpy as np

from pycluster.bench.errors import BenchError
from pycluster.bench.search.corpus import DIMENSIONS, Vectors
from pycluster.bench.servers import REPOSITORY_ROOT

CACHE = REPOSITORY_ROOT / "build/bench-search/embeddings"
EMBEDDER_PYTHON = REPOSITORY_ROOT / "build/bench-embedder/bin/python"
# Embedding costs minutes, so the results are cached in parts, and an interrupted run resumes.
PART_SIZE = 5_000


def load(count: int) -> Vectors:
    """Return ``count`` distinct unit vectors, and compute those that `CACHE` lacks."""
    CACHE.mkdir(parents=True, exist_ok=True)
    parts = {start: CACHE / f"part-{start}.npy" for start in range(0, count, PART_SIZE)}
    if missing := [start for start, path in parts.items() if not path.exists()]:
        if not EMBEDDER_PYTHON.exists():
            raise BenchError(
                "the embedding model needs Python 3.14: install micromamba and run scripts/bench"
            )
        args = map(str, (Path(__file__).with_name("embedder.py"), DIMENSIONS, PART_SIZE, CACHE, *missing))
        # `-I` ignores PYTHONPATH, which holds packages for this interpreter.
        if status := subprocess.call([EMBEDDER_PYTHON, "-I", *args]):
            raise BenchError(f"embedder.py exited with status {status}")
    return np.concatenate([np.load(path) for path in parts.values()])[:count]

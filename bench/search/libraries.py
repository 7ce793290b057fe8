"""The libraries under comparison: cosine distance, FLOAT32, M 16, EF_CONSTRUCTION 200 and one thread.

Each call handles a batch, so that Python's overhead is negligible. Times are nanoseconds of thread CPU time.
"""

import contextlib
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Protocol, TypeAlias

import hnswlib
import numpy as np
import usearch.index
from numpy.typing import NDArray

from pycluster.bench.search.embeddings import DIMENSIONS, Vectors

Integers: TypeAlias = NDArray[np.int64]

K = 10
M = 16
EF_CONSTRUCTION = 200


class Library(Protocol):
    """An HNSW index over the rows of one array of vectors."""

    name: str

    def add(self, rows: range) -> int:
        """Insert the vectors in ``rows``, each labelled with its row, and return the time."""

    def knn(self, rows: range, ef: int) -> tuple[int, Integers]:
        """Query with the vectors in ``rows``, and return the time and ``K`` labels per query."""


class Crate:
    """Our index, in a process that runs `crates/vector/examples/bench_worker.rs`."""

    name = "pycluster"

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def add(self, rows: range) -> int:
        return int(self.insert(rows, rows).sum())

    def insert(self, labels: Iterable[int], rows: Iterable[int]) -> Integers:
        """Insert or replace vectors, and return the time of each."""
        return self.call("insert", (number for pair in zip(labels, rows, strict=True) for number in pair))

    def knn(self, rows: range, ef: int) -> tuple[int, Integers]:
        reply = self.call("knn", [K, ef, *rows])
        return int(reply[0]), reply[1:].reshape(len(rows), K)

    def call(self, command: str, numbers: Iterable[int] = ()) -> Integers:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(command, " ".join(map(str, numbers)), file=self._process.stdin, flush=True)
        if not (line := self._process.stdout.readline()):
            raise SystemExit(f"the benchmark worker exited during {command}")
        return np.array(line.split(), np.int64)


@contextlib.contextmanager
def running_crate(worker: Path, vectors: Vectors, algorithm: str) -> Iterator[Crate]:
    """Start the program ``worker`` with an empty index. It exits when the block closes its input."""
    with tempfile.NamedTemporaryFile(prefix="pycluster-bench-") as file:
        vectors.tofile(file.name)
        argv = [str(worker), file.name, str(DIMENSIONS), algorithm]
        with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            yield Crate(process)


class Hnswlib:
    name = "hnswlib"

    def __init__(self, vectors: Vectors, capacity: int) -> None:
        self._vectors = vectors
        self._index = hnswlib.Index("cosine", DIMENSIONS)
        self._index.init_index(capacity, M=M, ef_construction=EF_CONSTRUCTION)

    def add(self, rows: range) -> int:
        vectors, labels = self._vectors[rows], np.array(rows)
        start_ns = time.thread_time_ns()
        self._index.add_items(vectors, labels, num_threads=1)
        return time.thread_time_ns() - start_ns

    def knn(self, rows: range, ef: int) -> tuple[int, Integers]:
        queries = self._vectors[rows]
        self._index.set_ef(ef)
        start_ns = time.thread_time_ns()
        labels, _ = self._index.knn_query(queries, K, num_threads=1)
        return time.thread_time_ns() - start_ns, labels.astype(np.int64)


class Usearch:
    name = "usearch"

    def __init__(self, vectors: Vectors) -> None:
        self._vectors = vectors
        self._index = usearch.index.Index(
            ndim=DIMENSIONS, metric="cos", dtype="f32", connectivity=M, expansion_add=EF_CONSTRUCTION
        )

    def add(self, rows: range) -> int:
        vectors, labels = self._vectors[rows], np.array(rows)
        start_ns = time.thread_time_ns()
        self._index.add(labels, vectors, threads=1)
        return time.thread_time_ns() - start_ns

    def knn(self, rows: range, ef: int) -> tuple[int, Integers]:
        queries = self._vectors[rows]
        self._index.expansion_search = ef
        start_ns = time.thread_time_ns()
        matches = self._index.search(queries, K, threads=1)
        return time.thread_time_ns() - start_ns, matches.keys.astype(np.int64)

"""The libraries under comparison, each in memory and on one thread.

Each call handles a batch, so that Python's overhead is negligible. Times are nanoseconds of CPU time.
"""

import contextlib
import os
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Protocol

import hnswlib
import numpy as np
import tantivy
import usearch.index
from numpy.typing import NDArray

from pycluster.bench.errors import BenchError
from pycluster.bench.search.corpus import DIMENSIONS, TAG_COUNT, Document, Vectors
from pycluster.bench.servers import REPOSITORY_ROOT, temporary_directory

type Integers = NDArray[np.int64]

K = 10
# The defaults of FT.CREATE.
M, EF_CONSTRUCTION = 16, 200
WRITER_HEAP_BYTES = 512 << 20
WORKER = REPOSITORY_ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "release/examples/bench_worker"


def timed[Result](work: Callable[[], Result]) -> tuple[int, Result]:
    """Return the CPU time that all threads of this process spend during ``work``, and its result."""
    start_ns = time.process_time_ns()
    result = work()
    return time.process_time_ns() - start_ns, result


class Graph(Protocol):
    """An HNSW index with the cosine metric, over the rows of one array of vectors."""

    def add(self, rows: range) -> int:
        """Insert the vectors in ``rows``, each labelled with its row, and return the time."""

    def knn(self, rows: range, ef: int) -> tuple[int, Integers]:
        """Query with the vectors in ``rows``, and return the time and ``K`` labels per query."""


class Crate:
    """Our index, in a process that runs `crates/vector/examples/bench_worker.rs`."""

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
            raise BenchError(f"the benchmark worker exited during {command}")
        return np.array(line.split(), np.int64)


@contextlib.contextmanager
def running_crate(vectors: Vectors, algorithm: str) -> Iterator[Crate]:
    """Start `WORKER` with an empty index. It exits when the block closes its input."""
    with temporary_directory() as directory:
        vectors.tofile(directory / "vectors")
        argv = [str(WORKER), str(directory / "vectors"), str(DIMENSIONS), algorithm]
        with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            yield Crate(process)


class Hnswlib:
    def __init__(self, vectors: Vectors, capacity: int) -> None:
        self._vectors = vectors
        self._index = hnswlib.Index("cosine", DIMENSIONS)
        self._index.init_index(capacity, M=M, ef_construction=EF_CONSTRUCTION)

    def add(self, rows: range) -> int:
        vectors, labels = self._vectors[rows], np.array(rows)
        return timed(lambda: self._index.add_items(vectors, labels, num_threads=1))[0]

    def knn(self, rows: range, ef: int) -> tuple[int, Integers]:
        queries = self._vectors[rows]
        self._index.set_ef(ef)
        return timed(lambda: self._index.knn_query(queries, K, num_threads=1)[0])


class Usearch:
    def __init__(self, vectors: Vectors) -> None:
        self._vectors = vectors
        self._index = usearch.index.Index(
            ndim=DIMENSIONS, metric="cos", dtype="f32", connectivity=M, expansion_add=EF_CONSTRUCTION
        )

    def add(self, rows: range) -> int:
        vectors, labels = self._vectors[rows], np.array(rows)
        return timed(lambda: self._index.add(labels, vectors, threads=1))[0]

    def knn(self, rows: range, ef: int) -> tuple[int, Integers]:
        queries = self._vectors[rows]
        self._index.expansion_search = ef
        return timed(lambda: self._index.search(queries, K, threads=1).keys)


class Tantivy:
    """An index with stemmed words and their positions, and with columns for the tag and the number."""

    def __init__(self) -> None:
        schema = tantivy.SchemaBuilder()
        schema.add_text_field("text", stored=True, tokenizer_name="en_stem")
        schema.add_text_field("tag", stored=True, fast=True, tokenizer_name="raw")
        schema.add_integer_field("number", stored=True, indexed=True, fast=True)
        self._index = tantivy.Index(schema.build())

    def add(self, documents: Sequence[Document]) -> int:
        """Index all documents in one commit, and return the time."""
        converted = [tantivy.Document(text=each.text, tag=each.tag, number=each.number) for each in documents]

        def write() -> None:
            writer = self._index.writer(heap_size=WRITER_HEAP_BYTES, num_threads=1)
            for document in converted:
                writer.add_document(document)
            writer.commit()
            writer.wait_merging_threads()
            self._index.reload()

        return timed(write)[0]

    def top_ten(self, word: str) -> int:
        """Load the ten best matches, and return the number of all matches."""
        searcher = self._index.searcher()
        result = searcher.search(self._index.parse_query(word, ["text"]), 10, count=True)
        for _score, address in result.hits:
            searcher.doc(address)
        return int(result.count)

    def group(self) -> int:
        """Count the documents and average the number for each tag, and return the number of groups."""
        groups = {
            "terms": {"field": "tag", "size": TAG_COUNT},
            "aggs": {"mean": {"avg": {"field": "number"}}},
        }
        result = self._index.searcher().aggregate(tantivy.Query.all_query(), {"groups": groups})
        return len(result["groups"]["buckets"])

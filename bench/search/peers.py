"""tantivy and hnswlib, in this process and in memory, each with one working thread."""

import time
from collections.abc import Callable, Sequence

import hnswlib
import numpy as np
import tantivy

from pycluster.bench.search.corpus import DIMENSIONS, TAG_COUNT, Document, Vectors

WRITER_HEAP_BYTES = 512 << 20
# The defaults of FT.CREATE.
M, EF_CONSTRUCTION = 16, 200


def cpu_s(work: Callable[[], object]) -> float:
    """Return the CPU time that all threads of this process spend during ``work``."""
    start_s = time.process_time()
    work()
    return time.process_time() - start_s


class Tantivy:
    """An index with stemmed words and their positions, and with columns for the tag and the number."""

    def __init__(self) -> None:
        schema = tantivy.SchemaBuilder()
        schema.add_text_field("text", stored=True, tokenizer_name="en_stem")
        schema.add_text_field("tag", stored=True, fast=True, tokenizer_name="raw")
        schema.add_integer_field("number", stored=True, indexed=True, fast=True)
        self._index = tantivy.Index(schema.build())

    def add(self, documents: Sequence[Document]) -> float:
        """Index all documents in one commit, and return the time."""
        converted = [tantivy.Document(text=each.text, tag=each.tag, number=each.number) for each in documents]

        def write() -> None:
            writer = self._index.writer(heap_size=WRITER_HEAP_BYTES, num_threads=1)
            for document in converted:
                writer.add_document(document)
            writer.commit()
            writer.wait_merging_threads()
            self._index.reload()

        return cpu_s(write)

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


class Hnswlib:
    """A graph with the cosine metric."""

    def __init__(self, vectors: Vectors) -> None:
        self._vectors = vectors
        self._index = hnswlib.Index("cosine", DIMENSIONS)
        self._index.init_index(len(vectors), M=M, ef_construction=EF_CONSTRUCTION)

    def add(self, rows: range) -> float:
        """Insert the vectors in ``rows``, and return the time."""
        vectors, labels = self._vectors[rows], np.array(rows)
        return cpu_s(lambda: self._index.add_items(vectors, labels, num_threads=1))

"""Compares a node's ingest and queries with tantivy's and hnswlib's, and then restarts the node."""

import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from pathlib import Path

import attrs

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.laps import pipelined_cpu_ns, split
from pycluster.bench.runners.setup import Measurements, choose_cores
from pycluster.bench.search import TEXT_ROWS, VECTOR_ROWS, corpus
from pycluster.bench.search.corpus import COMMON_WORD, DIMENSIONS, Document, Vectors
from pycluster.bench.search.libraries import Hnswlib, Tantivy, timed
from pycluster.bench.search.restarts import (
    NODE_OPTIONS,
    Query,
    count_results,
    search_during_restart,
    time_restart,
)
from pycluster.bench.servers import Server, running_server, server_kind, temporary_directory
from pycluster.bench.suite_runner import BATCH_METRIC, OURS, Row, Rows, Sides, compare_batches, own_row
from pycluster.bench.wire import Connection, encode, execute

PIPELINE_SIZE = 100
QUERY_ROUNDS, QUERIES_PER_ROUND = 9, 5
VECTOR_BATCHES = 100
CREATE = "FT.CREATE bench SCHEMA text TEXT tag TAG number NUMERIC"
VECTOR_FIELD = f"vector VECTOR HNSW 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"
TOP_TEN = f"FT.SEARCH bench {COMMON_WORD}"
GROUP = "FT.AGGREGATE bench * GROUPBY 1 @tag REDUCE COUNT 0 REDUCE AVG 1 @number"
COUNT_ALL = ("FT.SEARCH", "bench", "*", "LIMIT", 0, 0)


def measure(count: int, rows: Collection[str]) -> Rows:
    """Yield the selected ``rows`` for ``count`` documents."""
    cores, documents = choose_cores(None, None), corpus.documents(count)
    for group, measure_group in ((TEXT_ROWS, _text_rows), (VECTOR_ROWS, _vector_rows)):
        if names := set(rows).intersection(group):
            with temporary_directory() as directory, pinned_to_core(cores.load):
                yield from measure_group(names, documents, directory, cores.server)


def _text_rows(names: set[str], documents: Sequence[Document], directory: Path, core: int | None) -> Rows:
    with _running_node(directory, core, CREATE) as server:
        peer = Tantivy()
        sides: Sides[range] = {
            OURS: partial(_add, server, documents, None),
            "tantivy": lambda _rows: peer.add(documents),
        }
        ingest = compare_batches("ingest without vectors", sides, [range(len(documents))])
        if "ingest" in names:
            yield ingest
        if "top-ten" in names:
            yield _compare_queries(
                "top ten for a common word", server, TOP_TEN, partial(peer.top_ten, COMMON_WORD)
            )
        if "groupby" in names:
            yield _compare_queries("GROUPBY over all documents", server, GROUP, peer.group)
        if "text-restart" not in names:
            return
        execute(server.port, ("SAVE",))
    yield own_row("restart without vectors", time_restart(directory, core, COUNT_ALL, len(documents)))


def _vector_rows(names: set[str], documents: Sequence[Document], directory: Path, core: int | None) -> Rows:
    count, vectors = len(documents), corpus.vectors(len(documents))
    with _running_node(directory, core, f"{CREATE} {VECTOR_FIELD}") as server:
        peers = {"hnswlib": Hnswlib(vectors, count).add} if "vector-ingest" in names else {}
        sides: Sides[range] = {OURS: partial(_add, server, documents, vectors), **peers}
        ingest = compare_batches("ingest with vectors", sides, split(range(count), count // VECTOR_BATCHES))
        if peers:
            yield Row(ingest.title, {name: [_growth(laps)] for name, laps in ingest.laps.items()})
        if names.isdisjoint(("restart", "rolling-restart")):
            return
        execute(server.port, ("SAVE",))
    parameters = ("PARAMS", 2, "query", vectors[0].tobytes(), "DIALECT", 2)
    nearest = ("FT.SEARCH", "bench", "*=>[KNN 10 @vector $query]", "NOCONTENT", *parameters)
    if "restart" in names:
        yield own_row("restart with vectors", time_restart(directory, core, nearest, 10))
    if "rolling-restart" in names:
        yield own_row("rolling restart", search_during_restart(directory, nearest, 10))


@contextlib.contextmanager
def _running_node(directory: Path, core: int | None, create_index: str) -> Iterator[Server]:
    with running_server(server_kind(OURS), core=core, options=NODE_OPTIONS, directory=directory) as server:
        execute(server.port, tuple(create_index.split()))
        yield server


def _add(server: Server, documents: Sequence[Document], vectors: Vectors | None, rows: range) -> int:
    """Write the documents in ``rows``, and return the node's CPU time in nanoseconds."""

    def request(row: int) -> bytes:
        text, tag, number = attrs.astuple(documents[row])
        vector = () if vectors is None else ("vector", vectors[row].tobytes())
        return encode(("HSET", f"doc:{row}", "text", text, "tag", tag, "number", number, *vector))

    return pipelined_cpu_ns(server, [request(row) for row in rows], PIPELINE_SIZE)


def _compare_queries(title: str, server: Server, command: str, peer_query: Callable[[], int]) -> Row:
    """Compare ``command`` with ``peer_query``, which returns its number of results."""
    query: Query = tuple(command.split())
    with Connection(server.port) as connection:
        if (total := count_results(connection, query)) != (peer_total := peer_query()):
            raise BenchError(f"{title}: the node has {total} results, and tantivy has {peer_total}")

    def time_peer(batch: Sequence[bytes]) -> int:
        return timed(lambda: [peer_query() for _ in batch])[0]

    sides: Sides[Sequence[bytes]] = {OURS: partial(pipelined_cpu_ns, server), "tantivy": time_peer}
    batches = [[encode(query)] * QUERIES_PER_ROUND] * QUERY_ROUNDS
    return compare_batches(f"{title}, {total:,} results", sides, batches)


def _growth(laps: Sequence[Measurements]) -> Measurements:
    """Return the mean time per document, and the total relative to that of the first tenth."""
    times_us = [lap[BATCH_METRIC] for lap in laps]
    growth = sum(times_us) / sum(times_us[: VECTOR_BATCHES // 10])
    return {BATCH_METRIC: sum(times_us) / len(times_us), "total, relative to the first tenth (x)": growth}

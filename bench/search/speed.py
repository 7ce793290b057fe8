"""The measurements. The node and its peer take turns, so that a busy machine affects both equally."""

import statistics
from collections.abc import Callable, Sequence, Set
from pathlib import Path

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.setup import choose_cores
from pycluster.bench.search import corpus
from pycluster.bench.search.corpus import COMMON_WORD, Document
from pycluster.bench.search.node import Command, Node, running_node, time_restart
from pycluster.bench.search.peers import Hnswlib, Tantivy, cpu_s
from pycluster.bench.search.rolling_restart import search_during_restart
from pycluster.bench.servers import temporary_directory
from pycluster.bench.wire import encode

TEXT_ROWS = ("ingest", "top-ten", "groupby", "text-restart")
VECTOR_ROWS = ("vector-ingest", "restart", "rolling-restart")
NAMES = (*TEXT_ROWS, *VECTOR_ROWS)

QUERY_ROUNDS, QUERIES_PER_ROUND = 9, 5
VECTOR_BATCHES = 100
TOP_TEN = ("FT.SEARCH", "bench", COMMON_WORD)
GROUP = (
    "FT.AGGREGATE",
    "bench",
    "*",
    "GROUPBY",
    1,
    "@tag",
    "REDUCE",
    "COUNT",
    0,
    "REDUCE",
    "AVG",
    1,
    "@number",
)
COUNT_ALL = ("FT.SEARCH", "bench", "*", "LIMIT", 0, 0)


def run(names: Set[str], count: int) -> None:
    """Print the rows in ``names`` for ``count`` documents."""
    cores, documents = choose_cores(None, None), corpus.documents(count)
    print(f"{count:,} documents; CPU time unless stated otherwise", flush=True)
    for group, measure in ((TEXT_ROWS, _text_rows), (VECTOR_ROWS, _vector_rows)):
        if not names.isdisjoint(group):
            with temporary_directory() as directory, pinned_to_core(cores.load):
                measure(names, documents, directory, cores.server)


def _text_rows(names: Set[str], documents: Sequence[Document], directory: Path, core: int | None) -> None:
    with running_node(directory, core) as node:
        node.create_index(has_vectors=False)
        peer = Tantivy()
        ours_s, theirs_s = node.add(documents, range(len(documents))), peer.add(documents)
        if "ingest" in names:
            _report("ingest without vectors", f"{ours_s:.2f} s, tantivy {theirs_s:.2f} s")
        if "top-ten" in names:
            _compare("top ten for a common word", node, TOP_TEN, lambda: peer.top_ten(COMMON_WORD))
        if "groupby" in names:
            _compare("GROUPBY over all documents", node, GROUP, peer.group)
        if "text-restart" not in names:
            return
        node.connection.run([("SAVE",)])
    _report_restart("restart without vectors", time_restart(directory, core, COUNT_ALL, len(documents)))


def _vector_rows(names: Set[str], documents: Sequence[Document], directory: Path, core: int | None) -> None:
    count, vectors = len(documents), corpus.vectors(len(documents))
    bounds = [count * batch // VECTOR_BATCHES for batch in range(VECTOR_BATCHES + 1)]
    peer = Hnswlib(vectors) if "vector-ingest" in names else None
    with running_node(directory, core) as node:
        node.create_index(has_vectors=True)
        ours_s, theirs_s = [], []
        for rows in map(range, bounds, bounds[1:]):
            ours_s.append(node.add(documents, rows, vectors))
            if peer is not None:
                theirs_s.append(peer.add(rows))
        if peer is not None:
            label = f"ingest with vectors, relative to {bounds[VECTOR_BATCHES // 10]:,} documents"
            _report(label, f"{_growth(ours_s)}, hnswlib {_growth(theirs_s)}")
        if names.isdisjoint(("restart", "rolling-restart")):
            return
        node.connection.run([("SAVE",)])
    parameters = ("PARAMS", 2, "query", vectors[0].tobytes(), "DIALECT", 2)
    nearest = ("FT.SEARCH", "bench", "*=>[KNN 10 @vector $query]", "NOCONTENT", *parameters)
    if "restart" in names:
        _report_restart("restart until search works", time_restart(directory, core, nearest, 10))
    if "rolling-restart" in names:
        result = search_during_restart(directory / "dump.rdb", nearest, 10)
        label = "failed searches during a rolling restart"
        _report(label, f"{result.failures} of {result.searches} ({result.seconds:.0f} s elapsed)")


def _compare(label: str, node: Node, query: Command, peer_query: Callable[[], int]) -> None:
    """Print the median time per query. ``peer_query`` returns its number of results."""
    total, peer_total = node.total(query), peer_query()
    if total != peer_total:
        raise BenchError(f"{label}: the node has {total} results, and tantivy has {peer_total}")
    rounds = [
        (
            node.time([encode(query)] * QUERIES_PER_ROUND),
            cpu_s(lambda: [peer_query() for _ in range(QUERIES_PER_ROUND)]),
        )
        for _ in range(QUERY_ROUNDS)
    ]
    ours_ms, theirs_ms = (
        1_000 * statistics.median(times) / QUERIES_PER_ROUND for times in zip(*rounds, strict=True)
    )
    _report(label, f"{ours_ms:.2f} ms, tantivy {theirs_ms:.2f} ms ({total:,} results)")


def _growth(batch_times_s: Sequence[float]) -> str:
    """Describe the time for all batches, relative to that for the first tenth."""
    first_s, all_s = sum(batch_times_s[: VECTOR_BATCHES // 10]), sum(batch_times_s)
    return f"{all_s / first_s:.1f}x ({first_s:.1f} s, {all_s:.1f} s)"


def _report_restart(label: str, times_s: tuple[float, float]) -> None:
    _report(label, f"{times_s[1]:.2f} s ({times_s[0]:.2f} s elapsed)")


def _report(label: str, result: str) -> None:
    print(f"{label}: {result}", flush=True)

"""Measures `crates/vector` without a server."""

from collections.abc import Mapping
from functools import partial

import numpy as np
import simsimd

from pycluster.bench.runners.laps import split
from pycluster.bench.runners.setup import Measurements
from pycluster.bench.search import embeddings
from pycluster.bench.search.corpus import DIMENSIONS, Vectors
from pycluster.bench.search.libraries import Crate, Graph, Hnswlib, Integers, K, Usearch, running_crate, timed
from pycluster.bench.suite_runner import OURS, Row, Rows, compare_batches, own_row

QUERY_COUNT = 1_000
# The first rows of the array are the queries, which are never inserted.
QUERIES = range(QUERY_COUNT)
RECALL_MIN = 0.95
EF_VALUES = (*range(10, 100, 2), *range(100, 1_001, 20))
INSERT_BATCH_SIZE, QUERY_BATCH_SIZE, SCAN_BATCH_SIZE = 500, 250, 10
QUERY_ROUNDS = 5
PERCENTILES = {"median": 50, "p99.9": 99.9, "p99.99": 99.99, "longest": 100}


def knn(count: int) -> Rows:
    """Compare insertions and queries, and then measure our recall with filters and after replacements."""
    vectors, rows = embeddings.load(QUERY_COUNT + count + count // 2), range(QUERY_COUNT, QUERY_COUNT + count)
    with running_crate(vectors, "hnsw") as crate:
        graphs: dict[str, Graph] = {
            OURS: crate,
            "hnswlib": Hnswlib(vectors, count),
            "usearch": Usearch(vectors),
        }
        inserts = {name: graph.add for name, graph in graphs.items()}
        yield compare_batches(
            f"insert into {count:,} x {DIMENSIONS}", inserts, split(rows, INSERT_BATCH_SIZE)
        )
        yield own_row("newly built", {"memory per vector (B)": crate.call("memory")[0] / count})
        truth = _nearest(vectors, np.array(rows), np.array(rows))
        tuned = {name: _lowest_ef(graph, truth) for name, graph in graphs.items()}
        yield Row(f"lowest ef for recall {RECALL_MIN}", {name: [each] for name, each in tuned.items()})
        efs = {name: int(each["ef (count)"]) for name, each in tuned.items()}
        yield _compare_queries(graphs, efs)
        yield from _changing_contents(crate, vectors, rows, efs[OURS])


def scan(count: int) -> Rows:
    """Compare our exact KNN with simsimd's distances alone. For unit vectors, ``dot`` ranks like cosine."""
    vectors, rows = embeddings.load(QUERY_COUNT + count), range(QUERY_COUNT, QUERY_COUNT + count)
    stored, found = vectors[rows], list[Integers]()

    def time_crate(batch: range) -> int:
        time_ns, labels = crate.knn(batch, K)
        found.append(labels)
        return time_ns

    def time_simsimd(metric: str, batch: range) -> int:
        queries = vectors[batch][:, np.newaxis]
        return timed(lambda: [simsimd.cdist(query, stored, metric, threads=1) for query in queries])[0]

    with running_crate(vectors, "flat") as crate:
        crate.add(rows)
        sides = {OURS: time_crate} | {
            f"simsimd {each}": partial(time_simsimd, each) for each in ("cosine", "dot")
        }
        yield compare_batches(
            f"exact scan of {count:,} x {DIMENSIONS}", sides, split(QUERIES, SCAN_BATCH_SIZE)
        )
    truth = _nearest(vectors, np.array(rows), np.array(rows))
    yield own_row("its results", {"recall (x)": _recall(np.concatenate(found), truth)})


def stalls(count: int) -> Rows:
    """Report the slowest operations while an index grows to ``count`` vectors and shrinks to none."""
    vectors, random = embeddings.load(QUERY_COUNT + min(count, 100_000)), np.random.default_rng(0)
    # Blends of two embeddings stand in for the embeddings that would take hours to compute.
    blends = np.empty((count, DIMENSIONS), np.float32)
    for batch in split(range(count), 10_000):
        first, second = vectors[random.integers(len(vectors), size=(2, len(batch)))]
        blends[batch] = first + second / 2
    with running_crate(blends, "hnsw") as crate:
        inserts_ns = crate.insert(range(count), range(count))
        removals_ns = crate.call("remove", random.permutation(count))
    for name, times_ns in (("insert", inserts_ns), ("remove", removals_ns)):
        metrics = {
            f"{label} (us)": np.percentile(times_ns / 1e3, rank) for label, rank in PERCENTILES.items()
        }
        yield own_row(
            f"{name} of {count:,}", metrics | {"above 2 ms (count)": np.count_nonzero(times_ns > 2e6)}
        )


def _lowest_ef(graph: Graph, truth: Integers) -> Measurements:
    for ef in EF_VALUES:
        if (reached := _recall(graph.knn(QUERIES, ef)[1], truth)) >= RECALL_MIN:
            break
    return {"ef (count)": ef, "recall (x)": reached}


def _compare_queries(graphs: Mapping[str, Graph], efs: Mapping[str, int]) -> Row:
    def time_queries(name: str, batch: range) -> int:
        return graphs[name].knn(batch, efs[name])[0]

    sides = {name: partial(time_queries, name) for name in graphs}
    return compare_batches(f"KNN {K}", sides, split(QUERIES, QUERY_BATCH_SIZE) * QUERY_ROUNDS)


def _changing_contents(crate: Crate, vectors: Vectors, initial_rows: range, ef: int) -> Rows:
    """Report our recall at a fixed ``ef`` while the contents of the index change."""
    random = np.random.default_rng(0)
    labels, rows, count = np.array(initial_rows), np.array(initial_rows), len(initial_rows)

    def query(subset: Integers | slice = slice(None)) -> Measurements:
        time_ns, found = crate.knn(QUERIES, ef)
        truth = _nearest(vectors, labels[subset], rows[subset])
        return {"recall (x)": _recall(found, truth), "cpu per query (us)": time_ns / QUERY_COUNT / 1e3}

    for percent in (1, 50):
        subset = np.sort(random.choice(count, count * percent // 100, replace=False))
        crate.call("filter", labels[subset])
        yield own_row(f"filter of {percent} %", query(subset))
    crate.call("filter")

    replaced = random.choice(count, count // 2, replace=False)
    rows[replaced] = np.arange(initial_rows.stop, initial_rows.stop + count // 2)
    crate.insert(labels[replaced], rows[replaced])
    yield own_row("half replaced", query())

    removed, kept = np.split(random.permutation(count), [count * 9 // 10])
    metrics = {"cpu per removal (us)": crate.call("remove", labels[removed]).mean() / 1e3}
    metrics["memory per vector (B)"] = crate.call("memory")[0] / len(kept)
    yield own_row("90 % removed", metrics | query(kept))


def _nearest(vectors: Vectors, labels: Integers, rows: Integers) -> Integers:
    """The true ``K`` nearest labels of each query, if each of ``labels`` has the vector in ``rows``."""
    stored = vectors[rows].T
    ranks = [np.argpartition(vectors[batch] @ stored, -K)[:, -K:].copy() for batch in split(QUERIES, 100)]
    return labels[np.concatenate(ranks)]


def _recall(found: Integers, truth: Integers) -> float:
    return float((truth[:, :, np.newaxis] == found[:, np.newaxis, :]).any(axis=2).mean())

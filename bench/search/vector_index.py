"""The measurements. Libraries take turns in short batches, so that a busy machine affects them equally."""

import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import numpy as np
import simsimd

from pycluster.bench.search.embeddings import DIMENSIONS, Vectors
from pycluster.bench.search.libraries import Crate, Hnswlib, Integers, K, Library, Usearch, running_crate

QUERY_COUNT = 1_000
# The first rows of the array are the queries, which are never inserted.
QUERIES = range(QUERY_COUNT)
RECALL_MIN = 0.95
EF_VALUES = (*range(10, 100, 2), *range(100, 1_001, 20))
INSERT_BATCH_SIZE, QUERY_BATCH_SIZE, SCAN_BATCH_SIZE = 500, 250, 10
QUERY_ROUNDS = 5


def knn(worker: Path, vectors: Vectors, count: int) -> None:
    """Compare insertions and queries, and then measure our recall with filters and after replacements."""
    rows = range(QUERY_COUNT, QUERY_COUNT + count)
    with running_crate(worker, vectors, "hnsw") as crate:
        libraries: list[Library] = [crate, Hnswlib(vectors, count), Usearch(vectors)]
        times_ns = [
            [library.add(batch) for library in libraries] for batch in batches(rows, INSERT_BATCH_SIZE)
        ]
        compare(
            f"insert into {count:,} x {DIMENSIONS}",
            [library.name for library in libraries],
            np.sum(times_ns, axis=0) / count,
        )
        print(f"memory per vector: {crate.call('memory')[0] / count:,.0f} B")
        ef = compare_queries(libraries, nearest(vectors, np.array(rows), np.array(rows)))
        del libraries
        measure_recall(crate, vectors, rows, ef)


def compare_queries(libraries: Sequence[Library], truth: Integers) -> int:
    """Time each library at the smallest ``ef`` that reaches ``RECALL_MIN``, and return ours."""
    efs = []
    for library in libraries:
        for ef in EF_VALUES:
            if (reached := recall(library.knn(QUERIES, ef)[1], truth)) >= RECALL_MIN:
                break
        print(f"{library.name}: recall {reached:.3f} at ef {ef}")
        efs.append(ef)
    times_ns = [
        [library.knn(batch, ef)[0] for library, ef in zip(libraries, efs, strict=True)]
        for batch in list(batches(QUERIES, QUERY_BATCH_SIZE)) * QUERY_ROUNDS
    ]
    names = [library.name for library in libraries]
    compare(f"KNN {K}", names, np.sum(times_ns, axis=0) / (QUERY_COUNT * QUERY_ROUNDS))
    return int(efs[0])


def measure_recall(crate: Crate, vectors: Vectors, initial_rows: range, ef: int) -> None:
    """Report our recall at a fixed ``ef`` while the contents of the index change."""
    random = np.random.default_rng(0)
    labels, rows, count = np.array(initial_rows), np.array(initial_rows), len(initial_rows)

    def report(title: str, subset: Integers | slice = slice(None)) -> None:
        time_ns, found = crate.knn(QUERIES, ef)
        reached = recall(found, nearest(vectors, labels[subset], rows[subset]))
        print(f"{title}: recall {reached:.3f} at ef {ef}, {time_ns / QUERY_COUNT / 1e3:,.0f} us")

    for percent in (1, 50):
        subset = np.sort(random.choice(count, count * percent // 100, replace=False))
        crate.call("filter", labels[subset])
        report(f"filter of {percent} %", subset)
    crate.call("filter")

    replaced = random.choice(count, count // 2, replace=False)
    rows[replaced] = np.arange(initial_rows.stop, initial_rows.stop + count // 2)
    crate.insert(labels[replaced], rows[replaced])
    report("half replaced")

    removed, kept = np.split(random.permutation(count), [count * 9 // 10])
    print(f"remove: {crate.call('remove', labels[removed]).mean() / 1e3:,.0f} us")
    report("90 % removed", kept)
    print(f"memory per remaining vector: {crate.call('memory')[0] / len(kept):,.0f} B")


def scan(worker: Path, vectors: Vectors, count: int) -> None:
    """Compare our exact KNN with simsimd's distances alone. For unit vectors, ``dot`` ranks like cosine."""
    rows = range(QUERY_COUNT, QUERY_COUNT + count)
    stored, metrics = vectors[rows], ("cosine", "dot")
    times_ns, found = [], []
    with running_crate(worker, vectors, "flat") as crate:
        crate.add(rows)
        for batch in batches(QUERIES, SCAN_BATCH_SIZE):
            time_ns, labels = crate.knn(batch, K)
            found.append(labels)
            times_ns.append([time_ns, *(time_simsimd(vectors[batch], stored, metric) for metric in metrics)])
    names = [crate.name, *(f"simsimd {metric}" for metric in metrics)]
    compare(f"exact scan of {count:,} x {DIMENSIONS}", names, np.sum(times_ns, axis=0) / QUERY_COUNT)
    truth = nearest(vectors, np.array(rows), np.array(rows))
    print(f"exact scan: recall {recall(np.concatenate(found), truth):.3f}")


def time_simsimd(queries: Vectors, stored: Vectors, metric: str) -> int:
    start_ns = time.thread_time_ns()
    for query in queries:
        simsimd.cdist(query[np.newaxis], stored, metric, threads=1)
    return time.thread_time_ns() - start_ns


def stalls(worker: Path, vectors: Vectors, count: int) -> None:
    """Report the slowest operations while an index grows to ``count`` vectors and shrinks to none."""
    random = np.random.default_rng(0)
    # Blends of two embeddings stand in for the embeddings that would take hours to compute.
    blends = np.empty((count, DIMENSIONS), np.float32)
    for batch in batches(range(count), 10_000):
        first, second = vectors[random.integers(len(vectors), size=(2, len(batch)))]
        blends[batch] = first + second / 2
    with running_crate(worker, blends, "hnsw") as crate:
        del blends
        inserts_ns = crate.insert(range(count), range(count))
        removals_ns = crate.call("remove", random.permutation(count))
    for name, times_ns in (("insert", inserts_ns), ("remove", removals_ns)):
        median, p999, p9999, longest = np.percentile(times_ns / 1e3, [50, 99.9, 99.99, 100])
        print(
            f"{name} of {count:,}: median {median:,.0f} us, p99.9 {p999:,.0f} us, p99.99 {p9999:,.0f} us, "
            f"longest {longest:,.0f} us; {np.count_nonzero(times_ns > 2e6)} above 2 ms"
        )


def nearest(vectors: Vectors, labels: Integers, rows: Integers) -> Integers:
    """The true ``K`` nearest labels of each query, if each of ``labels`` has the vector in ``rows``."""
    stored = vectors[rows].T
    ranks = [np.argpartition(vectors[batch] @ stored, -K)[:, -K:].copy() for batch in batches(QUERIES, 100)]
    return labels[np.concatenate(ranks)]


def recall(found: Integers, truth: Integers) -> float:
    return float((truth[:, :, np.newaxis] == found[:, np.newaxis, :]).any(axis=2).mean())


def compare(title: str, names: Sequence[str], times_ns: Sequence[float]) -> None:
    """Print each library's time, and the ratio of the first to the fastest of the others."""
    times = ", ".join(
        f"{name} {time_ns / 1e3:,.0f} us" for name, time_ns in zip(names, times_ns, strict=True)
    )
    print(f"{title}: {times}; ratio {times_ns[0] / min(times_ns[1:]):.2f}")


def batches(rows: range, size: int) -> Iterator[range]:
    return (rows[start : start + size] for start in range(0, len(rows), size))

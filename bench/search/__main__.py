"""The command line of ``scripts/bench search``."""

from pycluster.bench.search import TEXT_ROWS, VECTOR_ROWS
from pycluster.bench.suite_runner import Suite, at_least

suite = Suite("search", "Compare search indexes and vector sets with other libraries, and with Redis.")

add = suite.add_part("speed", "speed:measure", "ingest, queries and restarts, against tantivy and hnswlib")
add("--documents", dest="count", type=at_least(1_000), default=100_000, help="default: 100,000")
add("--rows", nargs="+", choices=TEXT_ROWS + VECTOR_ROWS, default=TEXT_ROWS + VECTOR_ROWS)

for name, count, description in (
    ("knn", 100_000, "HNSW against hnswlib and usearch, and recall with filters and after replacements"),
    ("scan", 30_000, "the exact scan against simsimd"),
    ("stalls", 1_000_000, "the slowest insertion and removal in a graph; needs 6 GB of memory"),
):
    add = suite.add_part(name, f"vector_index:{name}", description)
    add("--count", type=at_least(1_000), default=count, help=f"the number of vectors (default: {count:,})")

add = suite.add_part(
    "backfill", "backfill:measure", "the longest wait of a client while a node builds an index"
)
add("--count", type=at_least(1), default=1_000_000, help="the number of hashes")

add = suite.add_part("sets", "vector_sets:measure", "VADD and VSIM against Redis 8.8")
add("--count", type=at_least(10), default=30_000, help="the number of elements")
add("--quantization", choices=("Q8", "NOQUANT", "BIN"), default="Q8")

if __name__ == "__main__":
    suite.run()

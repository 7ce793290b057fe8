"""A standalone node with the index under test. Times are seconds of its CPU time."""

import contextlib
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TypeAlias

import attrs

from pycluster.bench.errors import BenchError
from pycluster.bench.processes import cpu_ns
from pycluster.bench.search.corpus import DIMENSIONS, Document, Vectors
from pycluster.bench.servers import running_server, server_kind, wait_for
from pycluster.bench.wire import Connection, encode

Command: TypeAlias = tuple[str | bytes | int, ...]

PIPELINE_SIZE = 100
SCHEMA = "text TEXT tag TAG number NUMERIC"
VECTOR_FIELD = f"vector VECTOR HNSW 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"


@attrs.frozen
class Node:
    """A running node and a connection to it."""

    pid: int
    connection: Connection

    def create_index(self, *, has_vectors: bool) -> None:
        schema = f"{SCHEMA} {VECTOR_FIELD}" if has_vectors else SCHEMA
        self.connection.run([("FT.CREATE", "bench", "SCHEMA", *schema.split())])

    def add(self, documents: Sequence[Document], rows: range, vectors: Vectors | None = None) -> float:
        """Write the documents in ``rows``, and return the time."""

        def request(row: int) -> bytes:
            text, tag, number = attrs.astuple(documents[row])
            vector = () if vectors is None else ("vector", vectors[row].tobytes())
            return encode(("HSET", f"doc:{row}", "text", text, "tag", tag, "number", number, *vector))

        return self.time([request(row) for row in rows])

    def time(self, requests: Sequence[bytes]) -> float:
        """Run encoded commands, and return the time."""
        start_ns = cpu_ns(self.pid)
        self.connection.run_batches(requests, PIPELINE_SIZE)
        return (cpu_ns(self.pid) - start_ns) / 1e9

    def total(self, query: Command) -> int | None:
        """Return the number of results of a query, or None while the index is being rebuilt."""
        reply = self.connection.call(encode(query))
        if isinstance(reply, list):
            return int(reply[0])
        if str(reply).startswith("LOADING"):
            return None
        raise BenchError(f"{query[0]!r} failed: {reply}")


@contextlib.contextmanager
def running_node(directory: Path, core: int | None) -> Iterator[Node]:
    """Start a node, which loads the snapshot in ``directory`` if there is one."""
    options = ("--search-timeout", "0")
    with (
        running_server(server_kind("pycluster"), core=core, options=options, directory=directory) as server,
        Connection(server.port) as connection,
    ):
        yield Node(server.pid, connection)


def time_restart(directory: Path, core: int | None, query: Command, total: int) -> tuple[float, float]:
    """Start a node from its snapshot. Return the elapsed time and the CPU time until ``query`` succeeds."""
    start_s = time.monotonic()
    with running_node(directory, core) as node:
        wait_for(lambda: node.total(query) is not None, what="the index")
        times_s = time.monotonic() - start_s, cpu_ns(node.pid) / 1e9
        if (found := node.total(query)) != total:
            raise BenchError(f"the restarted node returns {found} results instead of {total}")
    return times_s

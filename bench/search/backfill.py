"""Measures the longest wait of another client while a node builds a search index over existing hashes."""

import random
import time
from collections.abc import Iterator

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.errors import BenchError
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.runners.setup import choose_cores
from pycluster.bench.servers import running_server, server_kind, wait_for
from pycluster.bench.suite_runner import Rows, own_row
from pycluster.bench.wire import Connection, encode, execute

PIPELINE_SIZE = 1_000
TAG_COUNT, VOCABULARY_SIZE, WORDS_PER_TEXT = 1_000, 50_000, 8
CREATE = ("FT.CREATE", "bench", "ON", "HASH", "PREFIX", "1", "doc:", "SCHEMA")
SCHEMA = ("category", "TAG", "price", "NUMERIC", "title", "TEXT")


def measure(count: int) -> Rows:
    """Yield the longest wait during a backfill of ``count`` hashes, and that on an idle node."""
    cores = choose_cores(None, None)
    with running_server(server_kind("pycluster"), core=cores.server) as server, pinned_to_core(cores.load):
        with Connection(server.port) as connection:
            connection.run_batches(_hash_commands(count), PIPELINE_SIZE)
        duration_s = 0.0

        def backfill() -> None:
            nonlocal duration_s
            start_s = time.monotonic()
            _create_index(server.port, count)
            duration_s = time.monotonic() - start_s

        wait_ms = longest_wait_ms(server.port, backfill)
        idle_wait_ms = longest_wait_ms(server.port, lambda: time.sleep(duration_s))
    metrics = {"time (s)": duration_s, "longest wait (ms)": wait_ms, "the same when idle (ms)": idle_wait_ms}
    yield own_row(f"backfill of {count:,} hashes", metrics)


def _hash_commands(count: int) -> Iterator[bytes]:
    rng = random.Random(0)
    for index in range(count):
        # Word frequencies follow Zipf's law, so that there are both very long and very short posting lists.
        title = " ".join(f"word{int(VOCABULARY_SIZE ** rng.random())}" for _ in range(WORDS_PER_TEXT))
        category, price = f"tag{rng.randrange(TAG_COUNT)}", f"{rng.uniform(0, 10_000):.2f}"
        yield encode(("HSET", f"doc:{index}", "category", category, "price", price, "title", title))


def _create_index(port: int, count: int) -> None:
    """Create the index, and wait until it has all ``count`` hashes."""
    execute(port, (*CREATE, *SCHEMA))
    with Connection(port) as connection:
        wait_for(lambda: _index_stat(connection, b"indexing") == 0, what="the backfill")
        if (indexed := _index_stat(connection, b"num_docs")) != count:
            raise BenchError(f"the index has {indexed} of {count} hashes")


def _index_stat(connection: Connection, name: bytes) -> int:
    reply = connection.call(encode(("FT.INFO", "bench")))
    if not isinstance(reply, list):
        raise BenchError(f"FT.INFO failed: {reply}")
    return int(reply[reply.index(name) + 1])

"""Compares the server CPU time of VADD and VSIM with Redis 8.8's, at equal recall."""

import contextlib
from collections.abc import Sequence
from functools import partial

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.errors import BenchError
from pycluster.bench.runners.laps import pipelined_cpu_ns, split
from pycluster.bench.runners.setup import choose_cores
from pycluster.bench.search import embeddings
from pycluster.bench.search.corpus import DIMENSIONS
from pycluster.bench.servers import REDIS_88, Server, running_server, server_kind
from pycluster.bench.suite_runner import OURS, Row, Rows, compare_batches
from pycluster.bench.wire import Connection, encode

QUERY_COUNT, RESULT_COUNT = 500, 10
BATCH_SIZE, QUERY_ROUNDS = 250, 4
RECALL_TARGETS = (0.95, 0.99)
EF_VALUES: tuple[int, ...] = (
    *range(10, 40, 2),
    *range(40, 80, 4),
    *range(80, 200, 10),
    *range(200, 1_001, 50),
)
SCORE_TOLERANCE = 1e-6


def measure(count: int, quantization: str) -> Rows:
    """Yield the CPU time per command of both servers."""
    vectors = [vector.tobytes() for vector in embeddings.load(QUERY_COUNT + count)]
    queries, cores = vectors[:QUERY_COUNT], choose_cores(None, None)
    additions = [
        encode(("VADD", "set", "FP32", vector, f"element:{index}", quantization))
        for index, vector in enumerate(vectors[QUERY_COUNT:])
    ]
    with contextlib.ExitStack() as stack:
        servers = {
            name: stack.enter_context(running_server(server_kind(program), core=cores.server))
            for name, program in {OURS: OURS, "Redis 8.8": REDIS_88}.items()
        }
        stack.enter_context(pinned_to_core(cores.load))
        sides = {name: partial(pipelined_cpu_ns, server) for name, server in servers.items()}
        title = f"VADD {quantization}, {count:,} x {DIMENSIONS}"
        yield compare_batches(title, sides, split(additions, BATCH_SIZE))
        for target in RECALL_TARGETS:
            efs = {name: _lowest_ef(server, queries, target) for name, server in servers.items()}
            yield Row(f"lowest EF for recall {target}", {name: [{"EF (count)": efs[name]}] for name in efs})
            sides = {name: partial(_time_queries, servers[name], ef) for name, ef in efs.items()}
            yield compare_batches(
                f"VSIM at recall {target}", sides, split(queries, BATCH_SIZE) * QUERY_ROUNDS
            )


def _lowest_ef(server: Server, queries: Sequence[bytes], target: float) -> int:
    """Return the lowest `EF` whose recall reaches ``target``. Ties count as correct results."""

    def scores(query: bytes, *options: str | int) -> list[float]:
        reply = connection.call(_vsim(query, "WITHSCORES", *options))
        if not isinstance(reply, list):
            raise BenchError(f"VSIM failed: {reply}")
        return [float(score) for score in reply[1::2]]

    with Connection(server.port) as connection:
        bounds = {query: scores(query, "TRUTH")[-1] - SCORE_TOLERANCE for query in queries}
        for ef in EF_VALUES:
            correct = sum(score >= bounds[query] for query in queries for score in scores(query, "EF", ef))
            if (recall := correct / (len(queries) * RESULT_COUNT)) >= target:
                return ef
    raise BenchError(f"the recall is only {recall:.3f} at EF {EF_VALUES[-1]}")


def _time_queries(server: Server, ef: int, queries: Sequence[bytes]) -> int:
    return pipelined_cpu_ns(server, [_vsim(query, "EF", ef) for query in queries])


def _vsim(query: bytes, *options: str | int) -> bytes:
    # By default, Redis starts a thread for each query, which costs more CPU time.
    return encode(("VSIM", "set", "FP32", query, "COUNT", RESULT_COUNT, "NOTHREAD", *options))

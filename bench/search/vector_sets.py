"""Compares the server CPU time of VADD and VSIM with Redis 8.8's, at equal recall."""

import argparse
import contextlib
from collections.abc import Sequence
from pathlib import Path

import attrs

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.errors import BenchError
from pycluster.bench.processes import cpu_ns
from pycluster.bench.runners.setup import choose_cores
from pycluster.bench.servers import running_server, server_kind
from pycluster.bench.wire import Connection, encode

DIMENSIONS = 384
VECTOR_BYTES = 4 * DIMENSIONS
QUERY_COUNT, RESULT_COUNT = 500, 10
BATCH_SIZE, PIPELINE_SIZE, QUERY_ROUNDS = 250, 16, 4
RECALL_TARGETS = (0.95, 0.99)
EF_VALUES = (*range(10, 40, 2), *range(40, 80, 4), *range(80, 200, 10), *range(200, 1_001, 50))
SCORE_TOLERANCE = 1e-6


@attrs.frozen
class Contender:
    """A server that holds the vector set."""

    pid: int
    connection: Connection

    def cpu_ns_of(self, requests: Sequence[bytes]) -> int:
        """Run encoded commands, and return the CPU time that the server spent."""
        before_ns = cpu_ns(self.pid)
        self.connection.run_batches(requests, PIPELINE_SIZE)
        return cpu_ns(self.pid) - before_ns

    def scores(self, query: bytes, *options: str | int) -> list[float]:
        """Return the scores of a query's results."""
        reply = self.connection.call(_vsim(query, "WITHSCORES", *options))
        if not isinstance(reply, list):
            raise BenchError(f"VSIM failed: {reply}")
        return [float(score) for score in reply[1::2]]

    def lowest_efs(self, queries: Sequence[bytes]) -> list[int]:
        """Return the lowest `EF` that reaches each of ``RECALL_TARGETS``. Ties count as correct results."""
        bounds = [self.scores(query, "TRUTH")[-1] - SCORE_TOLERANCE for query in queries]
        efs: list[int] = []
        for ef in EF_VALUES:
            results = zip((self.scores(query, "EF", ef) for query in queries), bounds, strict=True)
            correct = sum(score >= bound for scores, bound in results for score in scores)
            recall = correct / (len(queries) * RESULT_COUNT)
            efs += [ef for target in RECALL_TARGETS[len(efs) :] if recall >= target]
            if len(efs) == len(RECALL_TARGETS):
                return efs
        raise BenchError(f"the recall is only {recall:.3f} at EF {EF_VALUES[-1]}")


def main() -> None:
    """Run the `sets` row of `scripts/tools/bench-search`."""
    parser = argparse.ArgumentParser(prog="scripts/tools/bench-search sets", description=__doc__)
    parser.add_argument("--count", type=int, default=30_000, help="the number of elements")
    parser.add_argument("--quantization", choices=("Q8", "NOQUANT", "BIN"), default="Q8")
    parser.add_argument("--embeddings", type=Path, required=True, help="a file of 32-bit float vectors")
    parser.add_argument("--redis", required=True, help="the redis-server of Redis 8.8")
    args = parser.parse_args()
    data = args.embeddings.read_bytes()
    vectors = [data[start : start + VECTOR_BYTES] for start in range(0, len(data), VECTOR_BYTES)]
    queries, elements = vectors[:QUERY_COUNT], vectors[QUERY_COUNT:]
    if not RESULT_COUNT <= args.count <= len(elements):
        parser.error(f"--count must be from {RESULT_COUNT} to {len(elements)}")
    try:
        measure(args.redis, args.quantization, elements[: args.count], queries)
    except BenchError as exc:
        raise SystemExit(f"sets: {exc}") from exc


def measure(redis: str, quantization: str, elements: Sequence[bytes], queries: Sequence[bytes]) -> None:
    """Print the CPU time per command of both servers."""
    cores = choose_cores(None, None)
    with contextlib.ExitStack() as stack:
        contenders = []
        for name in ("pycluster", redis):
            server = stack.enter_context(running_server(server_kind(name), core=cores.server))
            contenders.append(Contender(server.pid, stack.enter_context(Connection(server.port))))
        stack.enter_context(pinned_to_core(cores.load))

        additions = [
            encode(("VADD", "set", "FP32", vector, f"element:{index}", quantization))
            for index, vector in enumerate(elements)
        ]
        _compare(f"VADD {quantization}, {len(elements):,} x {DIMENSIONS}", contenders, [additions] * 2)
        efs_by_target = zip(*(contender.lowest_efs(queries) for contender in contenders), strict=True)
        for target, efs in zip(RECALL_TARGETS, efs_by_target, strict=True):
            searches = [[_vsim(query, "EF", ef) for query in queries] * QUERY_ROUNDS for ef in efs]
            _compare(f"VSIM at recall {target} (EF {efs[0]}, Redis {efs[1]})", contenders, searches)


def _vsim(query: bytes, *options: str | int) -> bytes:
    # By default, Redis starts a thread for each query, which costs more CPU time.
    return encode(("VSIM", "set", "FP32", query, "COUNT", RESULT_COUNT, "NOTHREAD", *options))


def _compare(label: str, contenders: Sequence[Contender], requests: Sequence[Sequence[bytes]]) -> None:
    """Run each server's requests in alternating batches, so that a busy machine affects both equally."""
    count, totals_ns = len(requests[0]), [0, 0]
    for start in range(0, count, BATCH_SIZE):
        for index, contender in enumerate(contenders):
            totals_ns[index] += contender.cpu_ns_of(requests[index][start : start + BATCH_SIZE])
    ours_us, theirs_us = (total_ns / count / 1_000 for total_ns in totals_ns)
    print(f"{label}: {ours_us:.0f} us, Redis {theirs_us:.0f} us, {ours_us / theirs_us:.2f}x", flush=True)


if __name__ == "__main__":
    main()

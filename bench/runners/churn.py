"""Runner for memory fragmentation under changing value sizes."""

import random

from pycluster.bench.definitions.kinds.memory import MemoryChurn
from pycluster.bench.runners.memory import settled_rss_bytes
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import info
from pycluster.bench.wire import Connection, encode

SIZE_MIN, SIZE_MAX = 256, 8_192
COMMANDS_PER_BATCH = 500
SEED = 1


def measure_memory_churn(benchmark: MemoryChurn, setup: Setup) -> Measurements:
    """Replace half of the data with values of a new size in each round, then report RSS over used memory.

    The empty server's baseline is subtracted from both.
    """
    limit_bytes = benchmark.bytes_quick if setup.quick else benchmark.bytes
    rng = random.Random(SEED)
    live: list[tuple[str, int]] = []
    value = "v" * (2 * SIZE_MAX)
    with setup.server() as server, Connection(server.port) as connection:
        before_bytes = settled_rss_bytes(server.pid)
        before_used_bytes = int(info(server.port, "memory")["used_memory"])
        for number in range(benchmark.rounds):
            rng.shuffle(live)
            keep_count = len(live) // 2
            batch = [encode(("UNLINK", key)) for key, _ in live[keep_count:]]
            del live[keep_count:]
            live_bytes = sum(size for _, size in live)
            typical_size = SIZE_MIN * (SIZE_MAX / SIZE_MIN) ** rng.random()
            while live_bytes < limit_bytes:
                key, size = f"{number}:{len(live)}", int(typical_size * rng.uniform(0.5, 2))
                live.append((key, size))
                live_bytes += size
                batch.append(encode(("SET", key, value[:size])))
            connection.run_batches(batch, COMMANDS_PER_BATCH)
        resident_bytes = settled_rss_bytes(server.pid) - before_bytes
        used_bytes = int(info(server.port, "memory")["used_memory"]) - before_used_bytes
    return {"RSS / used memory": resident_bytes / used_bytes, "used": used_bytes / 1e6}

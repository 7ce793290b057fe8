"""Runner for memory fragmentation under changing value sizes."""

import contextlib
import random

from pycluster.bench.definitions.kinds import MemoryChurn
from pycluster.bench.runners.memory import settled_rss_bytes
from pycluster.bench.servers import ServerKind, info, running_server
from pycluster.bench.wire import Connection, encode

SIZE_MIN, SIZE_MAX = 256, 8_192
COMMANDS_PER_BATCH = 500
SEED = 1


def measure_memory_churn(
    benchmark: MemoryChurn, kind: ServerKind, *, quick: bool, core: int | None
) -> dict[str, float]:
    """Replace half of the data with values of a new size in each round, then report RSS over used memory.

    The empty server's baseline is subtracted from both.
    """
    limit_bytes = benchmark.bytes_quick if quick else benchmark.bytes
    rng = random.Random(SEED)
    live: list[tuple[str, int]] = []
    value = "v" * (2 * SIZE_MAX)
    with (
        running_server(kind, core=core) as server,
        contextlib.closing(Connection(server.port)) as connection,
    ):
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
            for begin in range(0, len(batch), COMMANDS_PER_BATCH):
                part = batch[begin : begin + COMMANDS_PER_BATCH]
                connection.send(b"".join(part))
                connection.receive(len(part))
        resident_bytes = settled_rss_bytes(server.pid) - before_bytes
        used_bytes = int(info(server.port, "memory")["used_memory"]) - before_used_bytes
    return {"resident by used": resident_bytes / used_bytes, "used": used_bytes / 1e6}

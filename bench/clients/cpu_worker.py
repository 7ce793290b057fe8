"""Runs laps for `versions.py`: ``python cpu_worker.py PORT``.

Each line of input names a row. The reply is the client's CPU time per command or key, in microseconds. The
interpreter of an earlier commit also runs this file, so it uses only the client's released interface.
"""

import asyncio
import gc
import sys
import time
from collections.abc import Callable
from typing import Any

from pycluster.client import AsyncCluster, Cluster

KEYS = [f"key:{number}" for number in range(1_000)]
VALUES = dict.fromkeys(KEYS, "v" * 100)
ABSENT_KEYS = [f"absent:{number}" for number in range(1_000)]
ASYNC_KEYS = KEYS[:100]
BATCHES_PER_LAP = 10
"""A batch has 1,000 commands or keys."""


def _get_pipeline(client: Any) -> None:
    pipeline = client.pipeline()
    for key in KEYS:
        pipeline.get(key)
    assert len(pipeline.execute()) == len(KEYS)


def _set_pipeline(client: Any) -> None:
    pipeline = client.pipeline()
    for key, value in VALUES.items():
        pipeline.set(key, value)
    assert len(pipeline.execute()) == len(KEYS)


BLOCKING_ROWS: dict[str, Callable[[Any], object]] = {
    "client-pipeline": _get_pipeline,
    "client-pipeline-set": _set_pipeline,
    "client-mget": lambda client: client.mget(KEYS),
    "client-mset": lambda client: client.mset(VALUES),
    "client-delete": lambda client: client.delete(*ABSENT_KEYS),
}
ROWS = (*BLOCKING_ROWS, "client-async-pipeline", "client-get")


async def _async_pipelines(client: Any, count: int) -> None:
    for _ in range(count):
        pipeline = client.pipeline()
        for key in ASYNC_KEYS:
            pipeline.get(key)
        assert len(await pipeline.execute()) == len(ASYNC_KEYS)


def _run_lap(row: str, client: Any, async_client: Any, runner: asyncio.Runner) -> int:
    """Run one lap and return its number of commands or keys."""
    count = BATCHES_PER_LAP * len(KEYS)
    if row == "client-get":
        for key in KEYS:
            client.get(key)
        return len(KEYS)
    if row == "client-async-pipeline":
        runner.run(_async_pipelines(async_client, count // len(ASYNC_KEYS)))
        return count
    for _ in range(BATCHES_PER_LAP):
        BLOCKING_ROWS[row](client)
    return count


def main(port: int) -> None:
    """Run laps until the input ends."""
    with Cluster("127.0.0.1", port) as client, asyncio.Runner() as runner:
        client.mset(VALUES)
        async_client = AsyncCluster("127.0.0.1", port)
        # Otherwise, an arbitrary lap would pay for a full collection of the imported modules.
        gc.collect()
        gc.freeze()
        for line in sys.stdin:
            start_s = time.process_time()
            count = _run_lap(line.strip(), client, async_client, runner)
            print((time.process_time() - start_s) / count * 1e6, flush=True)
        runner.run(async_client.aclose())


if __name__ == "__main__":
    main(int(sys.argv[1]))

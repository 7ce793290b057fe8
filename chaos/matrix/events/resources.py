"""Full memory and full disks."""

import itertools
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing

from pycluster.chaos.disks import fill_disk
from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.ports import KEYSPACES, Port
from pycluster.client import Cluster, ClusterError
from pycluster.client.errors import OutOfMemoryError
from pycluster.runtime.polling import poll, retry_on

FULL_S = 2.0
FULL_DISK_S = 4.0
"""Longer than a primary with a full disk takes to switch over."""
FILL_TIMEOUT_S = 60.0
BATCH = 100
CACHED_VALUE_BYTES = 20_000


def full_memory(stage: Stage) -> None:
    """Keep every shard above its memory limit for a while. The shards do not evict."""
    names = (f"filler:{number}" for number in itertools.count())
    with ExitStack() as stack:
        clients = [stack.enter_context(closing(stage.deployment.connect(each))) for each in KEYSPACES]
        for client in clients:
            stack.callback(_delete_fillers, client)
            _fill(client, names, 200_000)
        # Workloads and the server free memory, so it must be filled again.
        for _ in poll(FULL_S, 0.2):
            for client in clients:
                _fill(client, names, 20_000)


def full_cache(stage: Stage) -> None:
    """Write to every shard that evicts, until it has evicted as much as it can hold."""
    names = (f"filler:{number}" for number in itertools.count())
    for port in (Port.NODE, Port.PLAIN):
        with closing(stage.deployment.connect(port)) as client:
            for _ in poll(FILL_TIMEOUT_S, 0.0):
                for _ in range(5):
                    _write_batch(client, names, CACHED_VALUE_BYTES)
                if all(map(_has_turned_over, client.execute_all("INFO").values())):
                    break
            else:
                raise NotCarriedOutError(f"the cache was not overwritten within {FILL_TIMEOUT_S:.0f} s")


def full_disk(stage: Stage, *, hosts: slice) -> None:
    """Fill the disks of some hosts for a while."""
    with ExitStack() as stack:
        for directory in stage.deployment.directories[hosts]:
            filler = directory.path / "chaos.filler"
            stack.callback(filler.unlink, missing_ok=True)
            fill_disk(filler)
        time.sleep(FULL_DISK_S)


def _fill(client: Cluster[str], names: Iterator[str], size: int) -> None:
    for _ in poll(FILL_TIMEOUT_S, 0.0):
        if all(isinstance(each, OutOfMemoryError) for each in _write_batch(client, names, size)):
            return
    raise NotCarriedOutError(f"memory was not full after {FILL_TIMEOUT_S:.0f} s")


def _write_batch(client: Cluster[str], names: Iterator[str], size: int) -> list[object]:
    """Create large values with short commands, which keeps the replication stream and the files small."""
    with client.pipeline(raise_on_error=False) as pipeline:
        for name in itertools.islice(names, BATCH):
            pipeline.setrange(name, size, "x")
        return list(pipeline.execute())


def _delete_fillers(client: Cluster[str]) -> None:
    def delete() -> None:
        if keys := client.keys("filler:*"):
            client.delete(*keys)

    retry_on((ClusterError,), delete, FILL_TIMEOUT_S, 0.1)


def _has_turned_over(info: object) -> bool:
    fields = dict(line.split(":", 1) for line in str(info).splitlines() if ":" in line)
    return int(fields.get("evicted_keys", 0)) * CACHED_VALUE_BYTES > int(fields.get("maxmemory", 0))

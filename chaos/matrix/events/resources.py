"""Full memory, full disks and an overrun replication backlog."""

import itertools
import statistics
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager

from pycluster.chaos.disks import fill_disk
from pycluster.chaos.matrix.deployments import FULL_BACKLOG_BYTES
from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.ports import KEYSPACES, Port
from pycluster.chaos.matrix.processes import primary_ids, replica_ids
from pycluster.chaos.planned_steps import send
from pycluster.chaos.scenarios import keys_in_slot_ranges
from pycluster.chaos.signals import paused
from pycluster.chaos.topology import Topology
from pycluster.client import Cluster, ClusterError
from pycluster.client.errors import OutOfMemoryError
from pycluster.cluster.map.cluster_map import ShardRecord
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.runtime.polling import poll, retry_on

FULL_S = 2.0
FULL_DISK_S = 4.0
"""Longer than a primary with a full disk takes to switch over."""
FILL_TIMEOUT_S = 60.0
SYNC_TIMEOUT_S = 120.0
BATCH = 100
CACHED_VALUE_BYTES = (36_000, 28_000, 20_000, 12_000, 4_000)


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
                for size in CACHED_VALUE_BYTES:
                    _write_batch(client, names, size)
                if all(map(_has_turned_over, client.execute_all("INFO").values())):
                    break
            else:
                raise NotCarriedOutError(f"the cache was not overwritten within {FILL_TIMEOUT_S:.0f} s")


def resync(stage: Stage) -> None:
    """Make a replica of every shard need a full sync at once, while it holds its data."""
    deployment, topology = stage.deployment, stage.deployment.topology
    primaries, replicas = primary_ids(deployment), replica_ids(deployment)
    before = {each: _info_number(topology, each, "sync_full") for each in primaries}
    with paused(*(node.identity for each in replicas if (node := deployment.running_node(each)))):
        for shard in topology.cluster_map.shards:
            _overrun_backlog(topology, shard)
    for _ in poll(SYNC_TIMEOUT_S, 0.2):
        have_started = all(
            _info_number(topology, each, "sync_full") > count for each, count in before.items()
        )
        if have_started and all(_info(topology, each).get("master_link_status") == "up" for each in replicas):
            return
    raise NotCarriedOutError(f"a replica has not completed a full sync within {SYNC_TIMEOUT_S:.0f} s")


def full_disk(stage: Stage, *, hosts: slice) -> None:
    """Fill the disks of some hosts for a while."""
    with filled_disks(stage, hosts):
        time.sleep(FULL_DISK_S)


@contextmanager
def filled_disks(stage: Stage, hosts: slice) -> Iterator[None]:
    """Fill the disks of some hosts, and free the space after the block."""
    with ExitStack() as stack:
        for directory in stage.deployment.directories[hosts]:
            filler = directory.path / "chaos.filler"
            stack.callback(filler.unlink, missing_ok=True)
            fill_disk(filler)
        yield


def _overrun_backlog(topology: Topology, shard: ShardRecord) -> None:
    """Disconnect the replicas, and write until the backlog has lost the position of a suspended one."""
    slots = [(each.start, each.end) for each in shard.slots]
    key = next(keys_in_slot_ranges(slots)) if slots else "filler"
    send(topology, shard.primary_id, "CLIENT", "KILL", "TYPE", "replica")
    offset = _info_number(topology, shard.primary_id, "master_repl_offset")
    for _ in poll(FILL_TIMEOUT_S, 0.0):
        send(topology, shard.primary_id, "SET", key, "x" * (FULL_BACKLOG_BYTES // 8))
        if _info_number(topology, shard.primary_id, "repl_backlog_first_byte_offset") > offset + 1:
            return
    raise NotCarriedOutError(f"the backlog was not overwritten within {FILL_TIMEOUT_S:.0f} s")


def _info(topology: Topology, node_id: str) -> dict[str, str]:
    return parse_info_fields(str(send(topology, node_id, "INFO", "replication", "stats")))


def _info_number(topology: Topology, node_id: str, field: str) -> int:
    if (text := _info(topology, node_id).get(field)) is None:
        raise NotCarriedOutError(f"{topology.node_name(node_id)} has not replied to INFO")
    return int(text)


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
    return int(fields.get("evicted_keys", 0)) * statistics.mean(CACHED_VALUE_BYTES) > int(
        fields.get("maxmemory", 0)
    )

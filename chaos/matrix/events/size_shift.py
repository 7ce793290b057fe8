"""Replaces the values of full shards by values of other sizes, and checks the nodes' resident memory."""

import itertools
import random
from collections.abc import Iterator
from contextlib import closing

from pycluster.chaos.matrix.deployments import SHIFT_MAXMEMORY_BYTES, Deployment
from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.peak_memory import anonymous_bytes
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.planned_steps import send
from pycluster.runtime.parsing.info import parse_info_fields

PHASES = ((80_000, 1.1), (4_000, 1.3))
"""The mean size of each phase's values, and their total size relative to a shard's limit."""
BATCH_BYTES = 400_000
RESIDENT_SHARE_MAX, SLACK_BYTES = 1.15, 4 << 20
"""A node's maximum memory above the idle process: a share of `maxmemory`, and a constant for buffers."""
STORED_SHARE = 0.85
"""The share of the Redis port's limit that is filled, so that the workloads can still write there."""


def shift_sizes(stage: Stage) -> None:
    """Change the sizes in every keyspace. Old values are evicted, or deleted at the Redis port.

    The cluster must be new, because the idle memory of its nodes is measured first.

    Raises:
        ViolationError: A primary or a replica has exceeded its bound.
    """
    deployment, rng = stage.deployment, random.Random(0)
    idle_bytes = _measure_idle_nodes(deployment)
    shards_count = sum(bool(shard.slots) for shard in deployment.topology.cluster_map.shards)
    for port, count in ((Port.CACHE, shards_count), (Port.PLAIN, 1), (Port.REDIS, 1)):
        stored: dict[str, int] = {}
        with closing(deployment.connect(port)) as client:
            for batch in _batches(rng, count * SHIFT_MAXMEMORY_BYTES):
                with client.pipeline() as pipeline:
                    for name, size in batch.items():
                        pipeline.set(name, b"x" * size)
                    if port is Port.REDIS:
                        stored |= batch
                        for name in _remove_excess(rng, stored):
                            pipeline.delete(name)
                    pipeline.execute()
                _check_resident_memory(deployment, idle_bytes)


def _batches(rng: random.Random, capacity_bytes: int) -> Iterator[dict[str, int]]:
    """Yield the names and sizes of new keys."""
    names = (f"filler:{number}" for number in itertools.count())
    for mean_bytes, share in PHASES:
        for _ in range(int(share * capacity_bytes / BATCH_BYTES)):
            batch = itertools.islice(names, BATCH_BYTES // mean_bytes)
            yield {name: rng.randint(mean_bytes // 2, 3 * mean_bytes // 2) for name in batch}


def _remove_excess(rng: random.Random, stored: dict[str, int]) -> Iterator[str]:
    """Remove and yield random keys from the older half, until the rest fit into `STORED_SHARE`."""
    excess_bytes = sum(stored.values()) - STORED_SHARE * SHIFT_MAXMEMORY_BYTES
    older = list(stored)[: len(stored) // 2]
    while excess_bytes > 0:
        name = older.pop(rng.randrange(len(older)))
        excess_bytes -= stored.pop(name)
        yield name


def _measure_idle_nodes(deployment: Deployment) -> dict[tuple[str, int], int]:
    """Return each node's anonymous memory without the workloads' data, by node id and pid."""
    idle_bytes = {}
    for node_id in (member.node_id for member in deployment.topology.cluster_map.members):
        fields = parse_info_fields(str(send(deployment.topology, node_id, "INFO", "memory")))
        if "used_memory" not in fields or (node := deployment.running_node(node_id)) is None:
            raise NotCarriedOutError(f"{deployment.topology.node_name(node_id)} has not replied to INFO")
        pid = node.identity.pid
        idle_bytes[node_id, pid] = anonymous_bytes(pid) - int(fields["used_memory_dataset"])
    return idle_bytes


def _check_resident_memory(deployment: Deployment, idle_bytes: dict[tuple[str, int], int]) -> None:
    for (node_id, pid), idle in idle_bytes.items():
        growth_bytes = anonymous_bytes(pid) - idle
        if growth_bytes > RESIDENT_SHARE_MAX * SHIFT_MAXMEMORY_BYTES + SLACK_BYTES:
            raise ViolationError(
                f"the resident memory of {deployment.topology.node_name(node_id)} has grown by "
                f"{growth_bytes / SHIFT_MAXMEMORY_BYTES:.2f} times its maxmemory"
            )

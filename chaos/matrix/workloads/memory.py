"""A full cache, for the events whose peak memory is checked."""

import mmap
from itertools import chain

from pycluster.chaos.matrix.deployments import FULL_MAXMEMORY_BYTES
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.workloads.base import Circumstances, NoProgressError, Workload
from pycluster.chaos.planned_steps import send
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.runtime.polling import poll
from pycluster.supervisor.monitoring.node_info import NodeInfo

VALUE_BYTES = (28_000, 4_000, 16_000)
"""The sizes, which change after each `BATCH` of keys."""
BATCH = 1_000
KEYS_PER_STEP = 2
FILL_TIMEOUT_S = 120.0
FULL_SHARE = 0.98


class FullCache(Workload):
    """Fills every shard, and keeps it evicting. The runner checks the peak memory."""

    ports = frozenset({Port.CACHE})
    needs_full_cache = True

    def prepare(self) -> None:
        self._client, self._written_count = self.connect(), 0
        node_ids = self._node_ids()
        # The replicas must be full too, because the baseline of the check is taken next.
        for _ in poll(FILL_TIMEOUT_S, 0.0):
            self._write(BATCH)
            if all(map(self._is_full, node_ids)):
                return
        raise NoProgressError("the cache is not full")

    def step(self) -> None:
        self._write(KEYS_PER_STEP)

    def verify(self, circumstances: Circumstances) -> None:
        """Accept any contents, because a cache may evict every key."""

    def _write(self, count: int) -> None:
        """Create values with short commands, which keeps the replication stream and the AOF small."""
        with self._client.pipeline() as pipeline:
            for _ in range(count):
                size = VALUE_BYTES[self._written_count // BATCH % len(VALUE_BYTES)]
                # Write to every page, because untouched zeros are not resident until a snapshot is loaded.
                writes = (("SET", "u8", str(8 * offset), "1") for offset in range(size, -1, -mmap.PAGESIZE))
                pipeline.execute_command("BITFIELD", f"{self.name}:{self.unique()}", *chain(*writes))
                self._written_count += 1
            pipeline.execute()

    def _node_ids(self) -> list[str]:
        cluster_map = self.deployment.topology.cluster_map
        return [
            member.node_id
            for shard in cluster_map.shards
            if shard.slots
            for member in cluster_map.members_by_shard[shard.shard_id]
        ]

    def _is_full(self, node_id: str) -> bool:
        """Return whether a node is full, and has no snapshot buffers that would raise the baseline."""
        reply = send(self.deployment.topology, node_id, "INFO", "memory", "persistence")
        node = NodeInfo(info=parse_info_fields(str(reply)))
        return node.counted_bytes > FULL_SHARE * FULL_MAXMEMORY_BYTES and not node.is_saving

"""Measures the cost of slots in keys and CPU time, and whether target shards have the memory for them."""

import time
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import attrs

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.slots import SLOT_COUNT, SlotRange
from pycluster.cluster.view import ShardId
from pycluster.runtime.parsing.info import compression_overhead_bytes, parse_info_fields
from pycluster.supervisor.diagnostics.shards import Shard, query_primary
from pycluster.supervisor.errors import InputError

LOAD_SAMPLE_DURATION_S = 2.0
"""The duration of the load measurement."""
IDLE_CPU_FRACTION = 0.01
"""Below this average fraction of a core, the nodes are idle and their load cannot be measured."""
COMPRESSION_MARGIN = 0.1
"""The spare memory, as a fraction of the migrated bytes, that a compressing target needs to rule out
evictions. Its own dictionary costs a few percent, and an import that must not evict leaves up to half of the
spare memory to clients.
"""
IMPORT_HEADROOM = 1 / 128
"""The minimum fraction of `maxmemory` that an import that must not evict leaves to clients."""


def costs_by_key_count(keys: Sequence[int]) -> list[int]:
    """Use each slot's key count as its cost, plus one, as an empty slot may receive keys later."""
    return [count + 1 for count in keys]


def costs_by_cpu_load(shards: Sequence[Shard], keys: Sequence[int]) -> list[int]:
    """Measure each primary's CPU time and distribute it over its slots by key count. Blocks.

    Raises:
        InputError: the cluster is idle.
        SupervisorError: a primary does not respond.
    """
    before = [_cpu_seconds(shard) for shard in shards]
    time.sleep(LOAD_SAMPLE_DURATION_S)
    # The counter restarts from zero if the process restarts during the measurement.
    used_s = [max(_cpu_seconds(shard) - initial, 0.0) for shard, initial in zip(shards, before, strict=True)]
    if sum(used_s) < IDLE_CPU_FRACTION * LOAD_SAMPLE_DURATION_S * len(shards):
        raise InputError("cannot balance by load because the cluster is idle: use --by keys or --by slots")
    costs = [0] * SLOT_COUNT
    for shard, load_s in zip(shards, used_s, strict=True):
        counts = {slot: keys[slot] + 1 for each in shard.slots for slot in each}
        for slot, count in counts.items():
            costs[slot] = round(load_s * 1e9 * count / sum(counts.values())) if load_s else 0
    return costs


def _cpu_seconds(shard: Shard) -> float:
    fields = _info(shard, "cpu")
    return float(fields["used_cpu_user"]) + float(fields["used_cpu_sys"])


class TransferSize(NamedTuple):
    """The bytes of migrated keys in the target's keyspace, and in its backlog, which is never compressed."""

    stored: int
    replicated: int


@attrs.frozen(kw_only=True)
class MemoryUsage:
    """A primary's memory usage in bytes. `limit` is 0 if there is none.

    `backlog` is the current size of the replication backlog, which grows with writes up to `backlog_max`.
    `coordination` is the part of `data` in locks, rate limits and unwritten changes, which are never evicted.
    `indexes` is the part in search indexes, and `documents` has the sampled size of each slot's indexed keys.
    `saved` is the growth of `data` if all values were decompressed.
    """

    used: int
    data: int
    limit: int
    evicts: bool
    evicts_only_expiring: bool = False
    backlog: int = 0
    backlog_max: int = 0
    coordination: int = 0
    indexes: int = 0
    documents: Mapping[int, int] = attrs.field(factory=dict)
    compresses: bool = False
    saved: int = 0
    evicted_count: int = 0

    @property
    def backlog_growth_max(self) -> int:
        """The bytes by which the replication backlog can still grow."""
        return max(self.backlog_max - self.backlog, 0)

    def transfer_size(
        self, slots: Sequence[SlotRange], key_share: float, target: MemoryUsage
    ) -> TransferSize:
        """Estimate the bytes of these slots, which have this share of the primary's keys, at `target`."""
        size = self.size_of(slots, key_share)
        plain = size + round(self.saved * key_share)
        return TransferSize(stored=size if target.compresses else plain, replicated=plain)

    def size_of(self, slots: Sequence[SlotRange], key_share: float) -> int:
        """Estimate the bytes of these slots, which have this share of the primary's keys."""
        if not (total := sum(self.documents.values())):
            return round(self.data * key_share)
        sampled = sum(self.documents.get(slot, 0) for each in slots for slot in each)
        return round(max(self.data - self.indexes, 0) * key_share + self.indexes * sampled / total)


def query_memory(shard: Shard) -> MemoryUsage:
    """Query the memory usage of a shard's primary. Blocks; raises `SupervisorError` on failure."""
    fields = _info(shard, "memory", "replication", "modules", "stats")
    return MemoryUsage(
        used=int(fields["used_memory"]) - compression_overhead_bytes(fields),
        data=int(fields["used_memory_dataset"]),
        limit=int(fields["maxmemory"]),
        evicts=fields["maxmemory_policy"] != "noeviction",
        evicts_only_expiring=fields["maxmemory_policy"].startswith("volatile"),
        backlog=int(fields["mem_replication_backlog"]),
        backlog_max=int(fields["repl_backlog_size"]) if fields["repl_backlog_active"] == "1" else 0,
        coordination=int(fields["used_memory_coordination"]),
        indexes=int(fields.get("search_used_memory_indexes", 0)),
        compresses=fields.get("value_compression") == "yes",
        saved=int(fields.get("value_compression_saved_bytes", 0)),
        evicted_count=int(fields["evicted_keys"]),
    )


def memory_excess(
    transfers: Sequence[Transfer],
    shards: Sequence[Shard],
    memory: Mapping[ShardId, MemoryUsage],
    keys: Sequence[int],
) -> dict[ShardId, int]:
    """Estimate by how many bytes each shard would exceed its memory limit."""
    totals = {shard.shard_id: max(key_count(shard.slots, keys), 1) for shard in shards}
    gained: Counter[ShardId] = Counter()
    replicated: Counter[ShardId] = Counter()
    for transfer in transfers:
        source, share = memory[transfer.source], key_count(transfer.slots, keys) / totals[transfer.source]
        moved = source.transfer_size(transfer.slots, share, memory[transfer.target])
        gained[transfer.target] += moved.stored
        gained[transfer.source] -= source.size_of(transfer.slots, share)
        replicated[transfer.target] += moved.replicated
        replicated[transfer.source] -= moved.replicated
    excess = {
        # Imported data is replicated, so it also fills the backlog.
        shard_id: each.used
        + size
        + min(max(replicated[shard_id], size), each.backlog_growth_max)
        - each.limit
        for shard_id, size in gained.items()
        if size > 0 and (each := memory[shard_id]).limit
    }
    return {shard_id: size for shard_id, size in excess.items() if size > 0}


def incoming_sizes(
    transfers: Sequence[Transfer],
    shards: Sequence[Shard],
    memory: Mapping[ShardId, MemoryUsage],
    keys: Sequence[int],
) -> dict[ShardId, TransferSize]:
    """Estimate the bytes that each target receives, regardless of the slots that it gives away."""
    totals = {shard.shard_id: max(key_count(shard.slots, keys), 1) for shard in shards}
    sizes = {each.target: TransferSize(0, 0) for each in transfers}
    for each in transfers:
        share = key_count(each.slots, keys) / totals[each.source]
        moved, before = (
            memory[each.source].transfer_size(each.slots, share, memory[each.target]),
            sizes[each.target],
        )
        sizes[each.target] = TransferSize(before.stored + moved.stored, before.replicated + moved.replicated)
    return sizes


def fits_with_margin(size: TransferSize, target: MemoryUsage) -> bool:
    """Return whether `size` fits into a compressing target even if the values compress slightly less well."""
    needed = size.stored * (1 + COMPRESSION_MARGIN) + min(size.replicated, target.backlog_growth_max)
    return target.used + needed <= target.limit * (1 - IMPORT_HEADROOM)


def key_count(slots: Sequence[SlotRange], keys: Sequence[int]) -> int:
    """Return the number of keys in `slots`. `keys` holds the count of every slot."""
    return sum(sum(keys[each.start : each.end + 1]) for each in slots)


def _info(shard: Shard, *sections: str) -> dict[str, str]:
    [info] = query_primary(shard, [("INFO", *sections)])
    return parse_info_fields(str(info))

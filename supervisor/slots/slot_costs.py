"""Measures what slots cost their shards: keys and processor time, and whether there is memory for them
elsewhere."""

import time
from collections import Counter
from collections.abc import Mapping, Sequence

import attrs

from pycluster.cluster.charter.rebalancing import Transfer
from pycluster.cluster.slots import SLOT_COUNT, SlotRange
from pycluster.cluster.view import ShardId
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.look.shards import Shard, ask_primary
from pycluster.supervisor.report.node_replies import info_fields

MEASURED_S = 2.0
"""How long the load is measured."""
IDLE_PART = 0.01
"""Nodes that use less of a core than this are idle, and their load cannot be measured."""


def costs_of_keys(keys: Sequence[int]) -> list[int]:
    """The number of keys as cost; an empty slot counts as one, since there may be keys in it tomorrow."""
    return [count + 1 for count in keys]


def costs_of_load(shards: Sequence[Shard], keys: Sequence[int]) -> list[int]:
    """The processor time that each primary uses now as cost, spread over its keys; blocks.

    Raises:
        InputError: the cluster is idle.
        SupervisorError: a primary does not answer.
    """
    before = [_processor_s(shard) for shard in shards]
    time.sleep(MEASURED_S)
    # A process that has begun meanwhile has used less than the one before.
    used_s = [max(_processor_s(shard) - begun, 0.0) for shard, begun in zip(shards, before, strict=True)]
    if sum(used_s) < IDLE_PART * MEASURED_S * len(shards):
        raise InputError("the cluster is idle, so there is no load to go by: try --by keys or --by slots")
    costs = [0] * SLOT_COUNT
    for shard, load_s in zip(shards, used_s, strict=True):
        counts = {slot: keys[slot] + 1 for each in shard.slots for slot in each}
        for slot, count in counts.items():
            costs[slot] = round(load_s * 1e9 * count / sum(counts.values())) if load_s else 0
    return costs


def _processor_s(shard: Shard) -> float:
    fields = _info(shard, "cpu")
    return float(fields["used_cpu_user"]) + float(fields["used_cpu_sys"])


@attrs.frozen(kw_only=True)
class Memory:
    """The memory of a primary in bytes; ``limit`` is 0 if there is none.

    ``backlog`` is what its replication backlog takes, which grows to ``backlog_max`` with what is written.
    """

    used: int
    data: int
    limit: int
    evicts: bool
    evicts_only_expiring: bool = False
    backlog: int = 0
    backlog_max: int = 0


def memory_of(shard: Shard) -> Memory:
    """Ask a shard's primary; blocks. Raises SupervisorError."""
    fields = _info(shard, "memory", "replication")
    return Memory(
        used=int(fields["used_memory"]),
        data=int(fields["used_memory_dataset"]),
        limit=int(fields["maxmemory"]),
        evicts=fields["maxmemory_policy"] != "noeviction",
        evicts_only_expiring=fields["maxmemory_policy"].startswith("volatile"),
        backlog=int(fields["mem_replication_backlog"]),
        backlog_max=int(fields["repl_backlog_size"]) if fields["repl_backlog_active"] == "1" else 0,
    )


def shortages(
    transfers: Sequence[Transfer],
    shards: Sequence[Shard],
    memory: Mapping[ShardId, Memory],
    keys: Sequence[int],
) -> dict[ShardId, int]:
    """How far shards would be above their memory limits in bytes, if keys are as large as others of their
    shard."""
    sizes = {
        shard.shard_id: memory[shard.shard_id].data / max(key_count(shard.slots, keys), 1) for shard in shards
    }
    gained: Counter[ShardId] = Counter()
    for transfer in transfers:
        size = round(sizes[transfer.source] * key_count(transfer.slots, keys))
        gained[transfer.target] += size
        gained[transfer.source] -= size
    above = {
        # What arrives is replicated, so it fills the backlog too.
        shard_id: each.used + size + min(size, max(each.backlog_max - each.backlog, 0)) - each.limit
        for shard_id, size in gained.items()
        if size > 0 and (each := memory[shard_id]).limit
    }
    return {shard_id: size for shard_id, size in above.items() if size > 0}


def key_count(slots: Sequence[SlotRange], keys: Sequence[int]) -> int:
    """How many keys these slots have; ``keys`` are those of each slot."""
    return sum(sum(keys[each.start : each.end + 1]) for each in slots)


def _info(shard: Shard, *sections: str) -> dict[str, str]:
    [info] = ask_primary(shard, [("INFO", *sections)])
    return info_fields(str(info))

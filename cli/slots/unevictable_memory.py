"""Estimates the non-evictable memory that a node needs to receive migrated slots.

No policy can free the replication backlog, protected keys, coordination keys, keys without an expiry under a
`volatile` policy, or keys that are still being imported. A migration that exceeds the limit with such memory
alone would empty the cache and then fail.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence

import attrs

from pycluster.cli.slots.key_samples import sample_counts, sample_keys
from pycluster.cli.slots.slot_costs import MemoryUsage, incoming_sizes, key_count
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import ShardId
from pycluster.runtime.parsing.info import keys_by_database, parse_info_fields
from pycluster.runtime.parsing.key_patterns import compile_matcher
from pycluster.runtime.redis_conf import split_args
from pycluster.supervisor.configuration.memory import PROTECT_SETTING
from pycluster.supervisor.diagnostics.shards import Shard, query_primary
from pycluster.supervisor.monitoring.connections.probe import reply_to_dict

SAMPLE_KEYS = 200


@attrs.frozen(kw_only=True)
class MemoryRequirement:
    """The memory in bytes that a node must hold at once, however much it evicts."""

    unevictable: int
    importing: int
    backlog: int

    @property
    def total(self) -> int:
        """The sum, excluding hash tables and buffers."""
        return self.unevictable + self.importing + self.backlog


def required_memory(
    target: Shard,
    batches: Sequence[Transfer],
    shards: Sequence[Shard],
    memory: Mapping[ShardId, MemoryUsage],
    keys: Sequence[int],
) -> MemoryRequirement:
    """Estimate by sampling keys how much non-evictable memory `target` needs for these transfers. Blocks.

    Raises:
        SupervisorError: a primary does not respond.
    """
    own = memory[target.shard_id]
    is_unevictable = _unevictable_predicate(target, own)
    by_id = {shard.shard_id: shard for shard in shards}

    def sizes(shard: Shard, slots: Sequence[SlotRange]) -> tuple[int, int]:
        """Return the size of these slots in bytes, and the part that the target would never evict."""
        usage, share = memory[shard.shard_id], key_count(slots, keys) / max(key_count(shard.slots, keys), 1)
        size = usage.transfer_size(slots, share, own).stored
        fraction = _unevictable_fraction(shard, slots, keys, is_unevictable) if is_unevictable else 0
        # Only the engine recognises coordination keys, and it reports their total for the whole node.
        return size, min(round(size * fraction + usage.coordination * share), size)

    incoming = [sizes(by_id[each.source], each.slots) for each in batches if each.target == target.shard_id]
    outgoing = [sizes(target, each.slots) for each in batches if each.source == target.shard_id]
    staying = max(sizes(target, target.slots)[1] - sum(kept for _size, kept in outgoing), 0)
    replicated = incoming_sizes(batches, shards, memory, keys)[target.shard_id].replicated
    return MemoryRequirement(
        unevictable=staying + sum(kept for _size, kept in incoming),
        importing=max((size - kept for size, kept in incoming), default=0),
        backlog=min(own.backlog + replicated, own.backlog_max),
    )


def _unevictable_predicate(shard: Shard, memory: MemoryUsage) -> Callable[[str, bool], bool] | None:
    """Return a predicate `(name, expires)` for the keys that a primary never evicts, or None if its settings
    protect no key.
    """
    [reply] = query_primary(shard, [("CONFIG", "GET", PROTECT_SETTING)])
    patterns = [
        compile_matcher(_encode(word))
        for word in split_args(str(reply_to_dict(reply).get(PROTECT_SETTING, "")))
    ]
    if not (patterns or memory.evicts_only_expiring):
        return None

    def is_unevictable(name: str, expires: bool) -> bool:
        is_protected = any(matches(_encode(name)) for matches in patterns)
        return is_protected or (memory.evicts_only_expiring and not expires)

    return is_unevictable


def _unevictable_fraction(
    shard: Shard, slots: Sequence[SlotRange], keys: Sequence[int], is_unevictable: Callable[[str, bool], bool]
) -> float:
    """Estimate the non-evictable fraction, from 0 to 1, of the memory of these slots."""
    [keyspace] = query_primary(shard, [("INFO", "keyspace")])
    databases = keys_by_database(parse_info_fields(str(keyspace)))
    keys_total = max(sum(databases.values()), 1)
    sizes: Counter[bool] = Counter()
    for database, keys_count in databases.items():
        if counts := sample_counts(slots, keys, SAMPLE_KEYS * keys_count // keys_total):
            for name, size, expires in sample_keys(shard, database, counts):
                sizes[is_unevictable(name, expires)] += size
    return sizes[True] / max(sizes.total(), 1)


def _encode(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")

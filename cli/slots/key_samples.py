"""Samples the keys of a primary's slots, to estimate how its memory is distributed."""

from collections import Counter
from collections.abc import Mapping, Sequence
from itertools import accumulate

from pycluster.cli.slots.slot_costs import key_count
from pycluster.cluster.slots import SlotRange, key_slot
from pycluster.supervisor.diagnostics.shards import Shard, query_primary
from pycluster.supervisor.monitoring.connections.probe import reply_to_dict

DOCUMENT_SAMPLE_KEYS = 1_000
_INDEXED_TYPES = {"HASH": "hash", "JSON": "ReJSON-RL"}


def sample_documents(shard: Shard, keys: Sequence[int]) -> dict[int, int]:
    """Return the bytes of each slot's sampled keys, counted once for each search index that covers them.

    Blocks; raises `SupervisorError` if the primary does not respond.
    """
    [names] = query_primary(shard, [("FT._LIST",)])
    infos = query_primary(shard, [("FT.INFO", name) for name in _text_names(names)])
    definitions = [reply_to_dict(reply_to_dict(info)["index_definition"]) for info in infos]
    scopes = [(_INDEXED_TYPES[str(each["key_type"])], _text_names(each["prefixes"])) for each in definitions]
    sample = sample_keys(shard, 0, sample_counts(shard.slots, keys, DOCUMENT_SAMPLE_KEYS))
    types = query_primary(shard, [("TYPE", name) for name, _size, _expires in sample])
    sizes: Counter[int] = Counter()
    for (name, size, _expires), key_type in zip(sample, types, strict=True):
        sizes[key_slot(name.encode())] += size * sum(
            indexed_type == key_type and name.startswith(prefixes or "") for indexed_type, prefixes in scopes
        )
    return sizes


def sample_keys(shard: Shard, database: int, counts: Mapping[int, int]) -> list[tuple[str, int, bool]]:
    """Return `(name, size, expires)` for up to `counts[slot]` keys of each slot in a database."""
    select = ("SELECT", str(database))
    commands = [("CLUSTER", "GETKEYSINSLOT", str(slot), str(count)) for slot, count in counts.items()]
    replies = query_primary(shard, [select, *commands])
    names = [name for reply in replies for name in _text_names(reply)]
    _selected, *replies = query_primary(
        shard, [select, *(each for name in names for each in (("MEMORY", "USAGE", name), ("PTTL", name)))]
    )
    return [
        (name, size, ttl_ms != -1)
        for name, size, ttl_ms in zip(names, replies[::2], replies[1::2], strict=True)
        if isinstance(size, int)
    ]


def sample_counts(slots: Sequence[SlotRange], keys: Sequence[int], sample_size: int) -> dict[int, int]:
    """Return how many keys to sample from each slot, in proportion to its key count."""
    each_slot, total = [slot for each in slots for slot in each], max(key_count(slots, keys), 1)
    ends = [0, *(count * sample_size // total for count in accumulate(keys[slot] for slot in each_slot))]
    return {
        slot: end - start for slot, start, end in zip(each_slot, ends, ends[1:], strict=False) if end > start
    }


def _text_names(reply: object) -> tuple[str, ...]:
    """Return the names in an array reply, except binary ones, which decoding has altered."""
    names = map(str, reply if isinstance(reply, list) else ())
    return tuple(name for name in names if "\ufffd" not in name and name.isprintable())

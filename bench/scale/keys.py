"""Keys that belong to a given slot."""

import itertools
from functools import cache

from pycluster.cluster.map.cluster_map import ShardRecord
from pycluster.cluster.slots import SLOT_COUNT, key_slot


def key_in_slot(slot: int, name: str) -> str:
    """Return ``name`` with a hash tag for ``slot``."""
    return f"{{{_hash_tags()[slot]}}}{name}"


def key_in_shard(shard: ShardRecord, name: str) -> str:
    """Return ``name`` with a hash tag for the first slot of ``shard``."""
    return key_in_slot(shard.slots[0].start, name)


@cache
def _hash_tags() -> dict[int, str]:
    tags: dict[int, str] = {}
    candidates = (f"{number:06}" for number in itertools.count())
    while len(tags) < SLOT_COUNT:
        tags.setdefault(key_slot((tag := next(candidates)).encode()), tag)
    return tags

"""Decides whether a shard is a store or a cache, which selects its defaults."""

from collections.abc import Mapping
from enum import StrEnum

KIND_SETTINGS = ("maxmemory-policy", "eviction-protect")
"""The settings that `is_cache` reads."""
PERSISTENCE_DEFAULT_SETTING = "persistence-default"
"""The hidden setting of a node that holds its `PersistenceDefault`."""
PERSISTENCE_SETTINGS = ("save", "appendonly")
"""The settings that decide which files a node writes."""


class PersistenceDefault(StrEnum):
    """The default that has determined a node's `appendonly`."""

    NONE = "none"
    """The user has set `appendonly`, or the node is not in a cluster."""
    STORE = "store"
    """The node has an AOF. A store that has become a cache keeps this default."""
    CACHE = "cache"
    """The node has no AOF. Without save points, it saves only when it stops cleanly."""


def saves_only_at_stop(settings: Mapping[str, str]) -> bool:
    """Return whether a node with these settings is a cache with the default persistence."""
    is_default = settings.get(PERSISTENCE_DEFAULT_SETTING) == PersistenceDefault.CACHE
    return is_default and not settings.get("save", "").strip()


def is_cache(settings: Mapping[str, str]) -> bool:
    """Return whether a shard with these settings may evict any key. Every other shard is a store."""
    policy, protected = (settings.get(name, "") for name in KIND_SETTINGS)
    return policy.lower().startswith("allkeys-") and not protected.strip()

"""Decides whether a shard is a store or a cache, which selects its defaults."""

from collections.abc import Mapping
from enum import StrEnum

KIND_SETTINGS = ("maxmemory-policy", "eviction-protect")
"""The settings that `is_cache` reads."""
PERSISTENCE_DEFAULT_SETTING = "persistence-default"
"""The hidden setting of a node that holds its `PersistenceDefault`."""
PERSISTENCE_SETTINGS = ("save", "appendonly")
"""The settings that the default determines. If the user sets one of them, it determines neither."""


class PersistenceDefault(StrEnum):
    """The default that has determined a node's `save` and `appendonly`."""

    NONE = "none"
    """Both settings mean what they do in Redis, for example because the user has set one of them."""
    STORE = "store"
    """The node has an AOF. A store that has become a cache keeps this default."""
    CACHE = "cache"
    """Both settings are off, and the node saves only when it stops cleanly."""


def is_cache(settings: Mapping[str, str]) -> bool:
    """Return whether a shard with these settings may evict any key. Every other shard is a store."""
    policy, protected = (settings.get(name, "") for name in KIND_SETTINGS)
    return policy.lower().startswith("allkeys-") and not protected.strip()

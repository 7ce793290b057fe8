"""Reads from a running engine whether its node is a store or a cache, and which default it has."""

from pycluster.cluster.shard_kind import (
    KIND_SETTINGS,
    PERSISTENCE_DEFAULT_SETTING,
    PersistenceDefault,
    is_cache,
)
from pycluster.node._engine import Engine


def persistence_default(engine: Engine) -> PersistenceDefault:
    """Return the default in effect. It can change with any `CONFIG SET`."""
    return PersistenceDefault(engine.config_get(PERSISTENCE_DEFAULT_SETTING)[PERSISTENCE_DEFAULT_SETTING])


def is_cache_node(engine: Engine) -> bool:
    """Return whether the node may evict any key, whatever its persistence is."""
    return is_cache({name: engine.config_get(name)[name] for name in KIND_SETTINGS})

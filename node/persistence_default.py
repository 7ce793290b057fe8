"""Reads from a running engine whether its node is a store or a cache, and which default it has."""

import logging

from pycluster.node._engine import Engine, EngineError
from pycluster.node.settings.layers import STORE_SETTINGS
from pycluster.runtime.shard_kind import (
    KIND_SETTINGS,
    PERSISTENCE_DEFAULT_SETTING,
    PersistenceDefault,
    is_cache,
)

log = logging.getLogger(__name__)


def persistence_default(engine: Engine) -> PersistenceDefault:
    """Return the default in effect. It can change with any `CONFIG SET`."""
    return PersistenceDefault(engine.config_get(PERSISTENCE_DEFAULT_SETTING)[PERSISTENCE_DEFAULT_SETTING])


def is_cache_node(engine: Engine) -> bool:
    """Return whether the node may evict any key, whatever its persistence is."""
    return is_cache({name: engine.config_get(name)[name] for name in KIND_SETTINGS})


def follow_eviction_settings(engine: Engine) -> None:
    """Give the default of a store to a cache that a `CONFIG SET` at its own port has made a store."""
    if persistence_default(engine) is PersistenceDefault.CACHE and not is_cache_node(engine):
        log.info("this node can no longer evict every key, so it enables its append-only file")
        try:
            engine.config_set(STORE_SETTINGS)
        except EngineError as exc:
            log.error("this node has no persistence: %s", exc)

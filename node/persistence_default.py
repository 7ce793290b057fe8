"""Reads from a running engine whether its node is a store or a cache, and which default it has."""

import logging

from pycluster.node._engine import Engine, EngineError
from pycluster.node.process.turns import TurnNotifier
from pycluster.node.replies import CommandError
from pycluster.node.settings.layers import STORE_SETTINGS
from pycluster.runtime.shard_kind import (
    KIND_SETTINGS,
    PERSISTENCE_DEFAULT_SETTING,
    PersistenceDefault,
    is_cache,
)

log = logging.getLogger(__name__)


def persistence_default(engine: Engine) -> PersistenceDefault:
    """Return the default in effect; `NONE` for a cache with save points. Any `CONFIG SET` can change it."""
    default = _aof_default(engine)
    has_snapshots = default is PersistenceDefault.CACHE and engine.config_get("save")["save"]
    return PersistenceDefault.NONE if has_snapshots else default


def is_cache_node(engine: Engine) -> bool:
    """Return whether the node may evict any key, whatever its persistence is."""
    return is_cache({name: engine.config_get(name)[name] for name in KIND_SETTINGS})


def follow_eviction_settings(engine: Engine) -> None:
    """Give the default of a store to a cache that a `CONFIG SET` at its own port has made a store."""
    if _aof_default(engine) is PersistenceDefault.CACHE and not is_cache_node(engine):
        log.info("this node can no longer evict every key, so it enables its append-only file")
        try:
            engine.config_set(STORE_SETTINGS)
        except EngineError as exc:
            log.error("this node has no persistence: %s", exc)


async def wait_for_store_aof(engine: Engine) -> None:
    """Wait for the first AOF of a cache that has just become a store. Raises `CommandError` if it fails."""

    def is_writing() -> bool:
        info = engine.info("persistence")
        is_active = "1" in (info["aof_rewrite_in_progress"], info["aof_rewrite_scheduled"])
        return engine.is_aof_base_missing and is_active and info["aof_last_bgrewrite_status"] == "ok"

    follow_eviction_settings(engine)
    await TurnNotifier.wait_for_disk(lambda: not is_writing())
    has_failed = engine.is_aof_base_missing or _aof_default(engine) is PersistenceDefault.CACHE
    if has_failed and not is_cache_node(engine):
        raise CommandError("ERR CONFIG SET is in effect, but the append-only file is incomplete; see the log")


def _aof_default(engine: Engine) -> PersistenceDefault:
    return PersistenceDefault(engine.config_get(PERSISTENCE_DEFAULT_SETTING)[PERSISTENCE_DEFAULT_SETTING])

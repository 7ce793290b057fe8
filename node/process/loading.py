"""Starts the load of a node's data, and logs its result. `node/data_files/` selects the file."""

import logging

from pycluster.node._engine import Engine
from pycluster.node.data_files.contents import AOF_DISPLAY_NAME, StoredData
from pycluster.node.data_files.final_snapshot import take_final_mark
from pycluster.runtime import clock

log = logging.getLogger(__name__)

REPLICA_TOLERANCE = 1.125
"""The replica of a full primary can be slightly above the same limit."""


def begin_loading(engine: Engine, stored: StoredData | None) -> None:
    """Start loading the data chosen by `prepare_files`. The engine's event loop continues the load.

    Raises:
        EngineError: the file cannot be read.
    """
    is_aof_enabled = engine.config_get("appendonly")["appendonly"] == "yes"
    if stored is not None and stored.path is not None:
        log.info("loading %s, %d bytes", stored.path, stored.path.stat().st_size)
        if not take_final_mark(stored.path):
            engine.assume_outdated_snapshot()
        if is_aof_enabled:
            engine.load_aof(dump=stored.path)
        else:
            engine.load_rdb(stored.path)
    elif stored is not None or is_aof_enabled:
        log.info("loading %s", AOF_DISPLAY_NAME)
        engine.load_aof()


class LoadTimer:
    """Logs how many keys were loaded and how long it took."""

    def __init__(self) -> None:
        self._started_ms = clock.monotonic_ms()

    def log_result(self, engine: Engine) -> None:
        """Log the result of the finished load."""
        progress = engine.loading_progress()
        elapsed_s = (clock.monotonic_ms() - self._started_ms) / 1_000
        log.info(
            "loaded %d keys in %.1f s; %d keys had expired",
            progress["keys_loaded"],
            elapsed_s,
            progress["keys_expired"],
        )
        if progress["ignored"]:
            log.warning("skipped %d invalid function libraries", progress["ignored"])
        warn_if_over_limit(engine)


def warn_if_over_limit(engine: Engine) -> None:
    """Log a warning if the data that has just been loaded without compression exceeds `maxmemory`.

    With compression, the engine logs its own warning.
    """
    info = engine.info("memory", "stats")
    limit_bytes = int(info["maxmemory"])
    used_bytes = int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])
    # Eviction starts in the event-loop iteration that finishes the load.
    is_over = 0 < limit_bytes < used_bytes or int(info["evicted_keys"]) > 0
    if is_over and info["value_compression"] == "no":
        log.warning(
            "the loaded data exceeds maxmemory (%.1f MiB), so %s; stop the node with SHUTDOWN NOSAVE to keep "
            "its snapshot, then raise maxmemory, or restart with `value-compression yes` if that setting was "
            "on when the data was saved",
            limit_bytes / 2**20,
            "writes fail with OOM" if info["maxmemory_policy"] == "noeviction" else "keys are evicted",
        )


def warn_if_replica_over_limit(engine: Engine) -> None:
    """Log a warning if a replica's data is far above `maxmemory`, which applies only after a promotion."""
    info = engine.info("memory")
    limit_bytes = int(info["maxmemory"])
    used_bytes = int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])
    if 0 < limit_bytes * REPLICA_TOLERANCE < used_bytes and info["value_compression"] == "no":
        log.warning(
            "the data exceeds maxmemory, so as a primary this node %s; raise maxmemory, or set "
            "`value-compression yes` if its source has that setting",
            "rejects writes" if info["maxmemory_policy"] == "noeviction" else "evicts keys",
        )

"""Detects a replica whose data exceeds `maxmemory`, which applies only after a promotion."""

import logging
from collections.abc import Mapping

from pycluster.node._engine import Engine

log = logging.getLogger(__name__)

TOLERANCE = 1.125
"""The replica of a full primary can be slightly above the same limit."""


def is_oversized(engine: Engine) -> bool:
    """Return whether the node does not compress, and a promotion would lose a large part of its data."""
    info = engine.info("memory")
    return 0 < int(info["maxmemory"]) * TOLERANCE < _used_bytes(info) and info["value_compression"] == "no"


def warn_if_replica_exceeds_limit(engine: Engine) -> None:
    """Log a warning if a promotion would lose a large part of the data."""
    if is_oversized(engine):
        info = engine.info("memory")
        log.warning(
            "the data needs %.1f MiB, but maxmemory is %.1f MiB, so as a primary this node %s; raise "
            "maxmemory, or set `value-compression yes` if its source has that setting",
            _used_bytes(info) / 2**20,
            int(info["maxmemory"]) / 2**20,
            "rejects writes" if info["maxmemory_policy"] == "noeviction" else "evicts keys",
        )


def _used_bytes(info: Mapping[str, str]) -> int:
    """Return the memory that counts towards the limit once all values have been decompressed."""
    saved_bytes = int(info.get("value_compression_saved_bytes", "0"))
    return int(info["used_memory"]) - int(info["mem_not_counted_for_evict"]) + saved_bytes

"""Warns about a replica whose data exceeds `maxmemory`, which applies only after a promotion."""

import logging

from pycluster.node._engine import Engine

log = logging.getLogger(__name__)

TOLERANCE = 1.125
"""The replica of a full primary can be slightly above the same limit."""


def warn_if_replica_exceeds_limit(engine: Engine) -> None:
    """Log a warning if a promotion would lose a large part of the data."""
    info = engine.info("memory")
    limit_bytes = int(info["maxmemory"])
    used_bytes = int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])
    if 0 < limit_bytes * TOLERANCE < used_bytes and info["value_compression"] == "no":
        log.warning(
            "the data needs %.1f MiB, but maxmemory is %.1f MiB, so as a primary this node %s; raise "
            "maxmemory, or set `value-compression yes` if its source has that setting",
            used_bytes / 2**20,
            limit_bytes / 2**20,
            "rejects writes" if info["maxmemory_policy"] == "noeviction" else "evicts keys",
        )

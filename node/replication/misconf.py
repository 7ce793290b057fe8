"""Determines whether a node would reject or delay writes as a primary, which makes it a poor candidate for
promotion.
"""

from pycluster.cluster.messages.delays import Delays, round_delay
from pycluster.node._engine import Engine

STOP_WRITES_SETTING = "stop-writes-on-bgsave-error"


def write_rejection_reason(engine: Engine) -> str:
    """Return why writes would fail with MISCONF, based on the last disk writes, or an empty string if writes
    would not fail.
    """
    persistence = engine.info("persistence")
    if persistence["aof_last_write_status"] == "err":
        return "it cannot write its append-only file"
    if persistence["rdb_last_bgsave_status"] != "err" or not engine.config_get("save")["save"]:
        return ""
    stops_writes = engine.config_get(STOP_WRITES_SETTING)[STOP_WRITES_SETTING] == "yes"
    return "it could not save its data" if stops_writes else ""


def disk_delays(engine: Engine) -> Delays:
    """Return how long the node waits for its disk. The engine's `degraded` event announces changes."""
    persistence = engine.info("persistence")
    return Delays(
        write_stall_ms=round_delay(int(persistence["write_stall_ms"])),
        disk_latency_ms=round_delay(int(persistence["disk_latency_ms"])),
    )

"""Determines whether a node would reject writes as a primary, which makes it a poor candidate for
promotion.
"""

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

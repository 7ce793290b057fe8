"""Determines whether a node would reject writes as a primary, which makes it a poor candidate for
promotion.
"""

from typing import Protocol

INSISTS = "stop-writes-on-bgsave-error"


class Engine(Protocol):
    """The subset of the engine API used here. See ``Engine``."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """Return the settings that match a glob pattern."""

    def info(self, *sections: str) -> dict[str, str]:
        """Return the fields of INFO."""


def reason_to_refuse(engine: Engine) -> str:
    """Return why writes would fail with MISCONF, based on the last disk writes, or an empty string if they
    would not.
    """
    written = engine.info("persistence")
    if written["aof_last_write_status"] == "err":
        return "it cannot write its append-only file"
    if written["rdb_last_bgsave_status"] != "err" or not engine.config_get("save")["save"]:
        return ""
    insists = engine.config_get(INSISTS)[INSISTS] == "yes"
    return "it could not save its data" if insists else ""

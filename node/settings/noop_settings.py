"""Settings that are accepted for compatibility with existing configurations, but have no effect."""

import logging
from collections.abc import Mapping

from pycluster.node.setting_facts import facts_by_name

log = logging.getLogger(__name__)


class NoOpSettingsWarner:
    """Warns about no-op settings, once each time that a value changes."""

    def __init__(self) -> None:
        settings = facts_by_name().values()
        self._seen = {info["name"]: info["default"] for info in settings if not info["has_effect"]}

    def check(self, current: Mapping[str, str]) -> None:
        """Log a warning for each no-op setting that has changed since the last check."""
        changed = [check for check, seen in self._seen.items() if current.get(check, seen) != seen]
        for check in changed:
            self._seen[check] = current[check]
        if changed:
            log.warning("these settings are accepted but have no effect: %s", ", ".join(changed))

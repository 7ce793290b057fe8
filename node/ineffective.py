"""Settings that are accepted for compatibility with existing configurations, but have no effect."""

import logging
from collections.abc import Mapping

from pycluster.node.setting_facts import facts_by_name

log = logging.getLogger(__name__)


class Ineffective:
    """Warns about no-op settings, once each time that a value changes."""

    def __init__(self) -> None:
        settings = facts_by_name().values()
        self._seen = {facts["name"]: facts["default"] for facts in settings if not facts["has_effect"]}

    def name(self, present: Mapping[str, str]) -> None:
        """Log a warning for each no-op setting that has changed since the last check."""
        changed = [name for name, seen in self._seen.items() if present.get(name, seen) != seen]
        for name in changed:
            self._seen[name] = present[name]
        if changed:
            log.warning("these settings are accepted but have no effect: %s", ", ".join(changed))

"""Settings that are accepted because existing configurations have them, but have no effect."""

import logging
from collections.abc import Mapping

from pycluster.node.setting_facts import facts_by_name

log = logging.getLogger(__name__)


class Ineffective:
    """Logs such settings, each once for every value that is not the default."""

    def __init__(self) -> None:
        settings = facts_by_name().values()
        self._seen = {facts["name"]: facts["default"] for facts in settings if not facts["has_effect"]}

    def name(self, present: Mapping[str, str]) -> None:
        """Check the present settings."""
        changed = [name for name, seen in self._seen.items() if present.get(name, seen) != seen]
        for name in changed:
            self._seen[name] = present[name]
        if changed:
            log.warning("without effect here: %s", ", ".join(changed))

"""The settings that the read-through caches and the Django backend have in common."""

import os
from typing import Final

from pycluster.client.errors import UsageError

VARIABLE: Final = "PYCLUSTER_NO_CACHE"


def is_switched_off() -> bool:
    """Return whether new caches start disabled."""
    return os.environ.get(VARIABLE, "").lower() not in ("", "0", "false", "no", "off")


def validate_share(share: float) -> float:
    """Return the ``verify_hits`` setting. Raises UsageError."""
    if not isinstance(share, (int, float)) or not 0 <= share <= 1:
        raise UsageError(f"verify_hits must be a number from 0 to 1, got {share!r}")
    return share

"""The environment variable that turns off all caches of a process, for tests and development."""

from __future__ import annotations

import os
from typing import Final

VARIABLE: Final = "PYCLUSTER_NO_CACHE"


def is_switched_off() -> bool:
    """Return whether new caches start disabled."""
    return os.environ.get(VARIABLE, "").lower() not in ("", "0", "false", "no", "off")

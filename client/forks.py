"""Fork handlers that can be registered on every operating system."""

from __future__ import annotations

import os
from collections.abc import Callable


def after_fork(callback: Callable[[], object]) -> None:
    """Call ``callback`` in every forked child. Does nothing on Windows, which cannot fork."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=callback)

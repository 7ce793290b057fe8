"""The pycluster version that this process is running, even if another was installed after it started."""

import re
import sys
from contextlib import suppress
from pathlib import Path
lazy from importlib.metadata import PackageNotFoundError, version

PREVIOUS_RELEASE = "0.10.0"
"""The oldest release that can run in one cluster with this one. Releases 0.2.0 and 0.3.0 report 0.1.0."""


def is_outdated(version: str, release: str = PREVIOUS_RELEASE) -> bool:
    """Return whether a reported version is empty or older than `release`."""
    found, oldest = ([*map(int, re.findall(r"[0-9]+", each)[:2])] for each in (version, release))
    return found < oldest if found else not version


def _installed_version() -> str:
    # importlib.metadata imports email and zipfile, which would add a megabyte to every node. It is therefore
    # only the fallback for installations that are not from a wheel.
    if (found := _wheel_version()) is not None:
        return found
    try:
        return version("pycluster")
    except PackageNotFoundError:
        return "unknown"


def _wheel_version() -> str | None:
    """Return the version from the first ``pycluster-VERSION.dist-info`` on ``sys.path``, or None."""
    for folder in sys.path:
        with suppress(OSError):
            for entry in Path(folder).iterdir():
                if entry.name.startswith("pycluster-") and entry.suffix == ".dist-info":
                    for line in (entry / "METADATA").read_bytes().splitlines():
                        if line.startswith(b"Version:"):
                            return line.removeprefix(b"Version:").strip().decode()
    return None


VERSION = _installed_version()
"""Read at import time, so a process must import this module before it forks others."""

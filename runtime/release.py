"""The version of pycluster that this process runs, whatever has been installed since it started."""

import sys
from contextlib import suppress
from pathlib import Path


def _installed() -> str:
    # importlib.metadata brings email and zipfile along, a megabyte that every node would carry for this one
    # line. So it is asked only about what no wheel has installed.
    if (found := _of_a_wheel()) is not None:
        return found
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version("pycluster")
    except PackageNotFoundError:
        return "unknown"


def _of_a_wheel() -> str | None:
    """The version in the first ``pycluster-VERSION.dist-info`` on Python's path."""
    for folder in sys.path:
        with suppress(OSError):
            for entry in Path(folder).iterdir():
                if entry.name.startswith("pycluster-") and entry.suffix == ".dist-info":
                    for line in (entry / "METADATA").read_bytes().splitlines():
                        if line.startswith(b"Version:"):
                            return line.removeprefix(b"Version:").strip().decode()
    return None


VERSION = _installed()
"""Read when this module is loaded: a process that forks others loads it first."""

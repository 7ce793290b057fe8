"""Runs programs on a machine whose available memory a test controls."""

import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

TOTAL_MIB = 4_096
RESERVE_MIB = TOTAL_MIB // 16
"""The part of the available memory that the engine does not use."""


class MachineMemory:
    """A replacement for `/proc/meminfo`. Skips the test if the user may not mount it."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / "meminfo"
        self._path.touch()
        self.set_available(TOTAL_MIB // 2)
        if subprocess.run(self.wrap(["true"]), check=False, capture_output=True).returncode:
            pytest.skip("replacing /proc/meminfo needs a mount namespace")

    def set_available(self, mib: int) -> None:
        """Change `MemAvailable` in place, so that a reader never finds an empty file."""
        with self._path.open("r+") as file:
            file.write(f"MemTotal: {TOTAL_MIB << 10:12} kB\nMemAvailable: {mib << 10:12} kB\n")

    def wrap(self, command: Sequence[str]) -> list[str]:
        """Return a command that runs `command` with the replacement."""
        script = 'mount --bind "$0" /proc/meminfo && exec "$@"'
        return ["unshare", "--mount", "sh", "-c", script, str(self._path), *command]

"""The two files through which `up` and `witness` control the bus's connections to other hosts.

Either file can be written whether or not the bus is running. All functions raise `OSError`.
"""

from pathlib import Path

from pycluster.runtime.files import replace_file

SEED_FILE_NAME = "seed"
"""The last `--join` address that a host was given while it already was a member."""
PROBATION_FILE_NAME = "probation"
"""Exists until a new cluster is established. It is empty, or names the other cluster that has connected."""


def write_seed(directory: Path, host: str, port: int) -> None:
    """Store the bus address through which this host can find the other hosts."""
    replace_file(directory / SEED_FILE_NAME, f"{host}:{port}".encode())


def read_seed(directory: Path) -> tuple[str, int] | None:
    """Return the stored bus address, or None if there is none."""
    host, _, port = (_read(directory / SEED_FILE_NAME) or "").rpartition(":")
    return (host, int(port)) if port.isdecimal() else None


def write_probation(directory: Path, claimant: str = "") -> None:
    """Start a new cluster's probation, or record the other cluster that has connected during it."""
    replace_file(directory / PROBATION_FILE_NAME, claimant.encode())


def read_probation(directory: Path) -> str | None:
    """Return the recorded claimant, which may be empty, or None if the cluster is established."""
    return _read(directory / PROBATION_FILE_NAME)


def end_probation(directory: Path) -> None:
    """Mark the cluster as established. Idempotent."""
    (directory / PROBATION_FILE_NAME).unlink(missing_ok=True)


def _read(path: Path) -> str | None:
    try:
        return path.read_text(errors="replace")
    except FileNotFoundError:
        return None

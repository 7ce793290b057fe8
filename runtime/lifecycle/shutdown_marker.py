"""A marker file that lets a stopping node detect that the entire cluster is shutting down."""

import logging
from contextlib import suppress
from pathlib import Path

from pycluster.runtime.lifecycle.processes import ProcessIdentity

log = logging.getLogger(__name__)

MARKER_NAME = "stopping"


def create_shutdown_marker(directory: Path) -> None:
    """Create the marker in the cluster directory. It is valid for as long as this process is alive.

    Failure is only logged: without the marker, nodes write more data than necessary.
    """
    identity = ProcessIdentity.current()
    path = directory / MARKER_NAME
    try:
        path.unlink(missing_ok=True)
        # A dangling symlink needs no data blocks, so it can be created on a full disk.
        path.symlink_to(f"{identity.pid}-{identity.start_ticks}")
    except OSError as exc:
        log.warning("cannot create the cluster shutdown marker: %s", exc)


def remove_shutdown_marker(directory: Path) -> None:
    """Remove the marker."""
    with suppress(OSError):
        (directory / MARKER_NAME).unlink(missing_ok=True)


def is_cluster_shutdown(directory: Path) -> bool:
    """Return whether the marker exists and the process that created it is alive."""
    try:
        pid, start_ticks = map(int, str((directory / MARKER_NAME).readlink()).split("-"))
    except OSError, ValueError:
        return False
    return ProcessIdentity(pid, start_ticks).is_alive()

"""Identifies the data files that are left over from before a node's persistence was turned off.

They hold overwritten values, so a node without persistence does not load them. They stay on disk, because
persistence may be off only briefly. A snapshot that `SAVE` writes afterwards is not a leftover.

The record is a file that is renamed, which also works on a full disk.
"""

import os
from pathlib import Path

from pycluster.runtime.files import sync_directory

ENABLED_MARKER_NAME = "persistence.on"
"""Holds the last version of the cluster-wide settings under which the node served with persistence."""
DISABLED_MARKER_NAME = "persistence.off"
"""The modification time of this file equals that of the leftover snapshot."""


def is_leftover(directory: Path, snapshot: Path | None) -> bool:
    """Return whether a snapshot in a node's `directory` is a leftover. None stands for the AOF."""
    try:
        marked_ns = (directory / DISABLED_MARKER_NAME).stat().st_mtime_ns
        return snapshot is None or snapshot.stat().st_mtime_ns == marked_ns
    except FileNotFoundError:
        return False


def enabled_version(directory: Path) -> int | None:
    """Return the settings version that `mark_enabled` has recorded, if any."""
    try:
        return int((directory / ENABLED_MARKER_NAME).read_bytes())
    except (FileNotFoundError, ValueError):
        return None


def mark_enabled(directory: Path, settings_version: int | None = None) -> None:
    """Record that the node keeps its data files up to date. Raises `OSError`."""
    (directory / DISABLED_MARKER_NAME).unlink(missing_ok=True)
    (directory / ENABLED_MARKER_NAME).touch()
    if settings_version not in (None, enabled_version(directory)):
        (directory / ENABLED_MARKER_NAME).write_text(str(settings_version))


def mark_disabled(snapshot: Path) -> None:
    """Record that `snapshot` and the AOF in its directory are leftovers. Raises `OSError`."""
    enabled, disabled = map(snapshot.with_name, (ENABLED_MARKER_NAME, DISABLED_MARKER_NAME))
    marker = enabled if enabled.exists() else disabled
    written_ns = snapshot.stat().st_mtime_ns if snapshot.exists() else 0
    os.utime(marker, ns=(written_ns, written_ns))
    marker.replace(disabled)
    sync_directory(snapshot.parent)


def loadable_files(nodes: Path) -> list[Path]:
    """Return the data files that are not leftovers, in all node directories below `nodes`."""
    snapshots = [file for file in nodes.glob("*/*.rdb") if not is_leftover(file.parent, file)]
    return snapshots + [file for file in nodes.glob("*/*/*.aof") if not is_leftover(file.parents[1], None)]

"""Exempts the newest scheduled backup from rotation when `recover` gives up data that only it contains."""

from pathlib import Path

from pycluster.supervisor.duties.backup_folders import is_owned_directory, rename
from pycluster.supervisor.duties.backup_schedule import Schedule, list_backups
from pycluster.supervisor.duties.backup_series import backup_series

KEPT_SUFFIX = "-before-recover"


def keep_newest_backup(directory: Path, cluster_id: str) -> Path | None:
    """Rename the newest backup in this host's folder so that rotation skips it. Return its new path, if any.

    Raises:
        InputError: the schedule is corrupt.
        OSError: the folder is not accessible.
    """
    if not (folder := Schedule.load(directory).folder):
        return None
    backups = list_backups(Path(folder), backup_series(directory, cluster_id))
    if (newest := next(filter(is_owned_directory, reversed(backups)), None)) is None:
        return None
    rename(newest, kept := newest.with_name(newest.name + KEPT_SUFFIX))
    return kept

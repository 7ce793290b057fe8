"""Finds scheduled backups that fail, for `doctor`."""

import shlex
from collections.abc import Iterator
from pathlib import Path

from pycluster.supervisor.backups.schedule import Schedule, last_backup_error
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import CommandFormatter, Remedy
from pycluster.supervisor.errors import InputError


def check_backups(directory: Path, cluster_id: str, format_cmd: CommandFormatter) -> Iterator[Finding]:
    """Report a corrupt schedule, or the failure of the latest scheduled backup."""
    if not (problem := last_backup_error(directory, cluster_id)):
        return
    try:
        action, folder = "fix the cause, then retry the backup", Schedule.load(directory).folder
    except InputError:
        action, folder = "schedule the backups again", "FOLDER"
    remedy = Remedy(action, format_cmd(f"up --detach --backup-dir {shlex.quote(folder)}"))
    yield Finding(kind="backup", where="backups", problem=problem, remedy=remedy)

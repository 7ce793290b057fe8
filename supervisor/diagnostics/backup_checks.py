"""Finds scheduled backups that fail, and duties that have ended with their host, for `doctor`."""

import shlex
from collections.abc import Iterator
from pathlib import Path

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.supervisor.backups.schedule import Schedule, last_backup_error
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import CommandFormatter, Remedy
from pycluster.supervisor.directory.duties import ended_duties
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


def check_duties(cluster_map: ClusterMap, format_cmd: CommandFormatter) -> Iterator[Finding]:
    """Report the backups and followers that stopped because their only host has left the cluster."""
    for duty in ended_duties(cluster_map):
        start, end = (format_cmd(f"up --detach {option}") for option in duty.options)
        remedy = Remedy(f"to accept that, run `{end}`; otherwise continue on this host", start)
        yield Finding(kind="duty", where="cluster", problem=duty.ended_problem, remedy=remedy)

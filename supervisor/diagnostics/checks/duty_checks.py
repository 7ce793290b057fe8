"""Checks the duties of hosts: scheduled backups and the followers of databases."""

import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.supervisor.diagnostics.checks.remedies import CommandFormatter
from pycluster.supervisor.directory.duties import ended_duties
from pycluster.supervisor.duties.backup_schedule import Schedule, last_backup_error
from pycluster.supervisor.duties.follower_lag import LAGGING, OK, UNKNOWN, FollowedDatabase
from pycluster.supervisor.duties.follower_reports import REPORTS_KEY
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import program_name


def check_backups(directory: Path, cluster_id: str, format_cmd: CommandFormatter) -> Iterator[Finding]:
    """Report a corrupt schedule, or the failure of the latest scheduled backup."""
    if not (problem := last_backup_error(directory, cluster_id)):
        return
    try:
        action, folder = "fix the cause, then retry the backup", Schedule.load(directory).folder
    except InputError:
        action, folder = "schedule the backups again", "FOLDER"
    remedy = Remedy(action, format_cmd(f"up --detach --backup-dir {shlex.quote(folder)}"))
    yield Finding("backup", "backups", problem, remedy)


def check_duties(cluster_map: ClusterMap, format_cmd: CommandFormatter) -> Iterator[Finding]:
    """Report the backups and followers that stopped because their only host has left the cluster."""
    for duty in ended_duties(cluster_map):
        start, end = (format_cmd(f"up --detach {option}") for option in duty.options)
        remedy = Remedy(f"to accept that, run `{end}`; otherwise continue on this host", start)
        yield Finding("duty", "cluster", duty.ended_problem, remedy)


def check_followers(databases: Iterable[FollowedDatabase], format_cmd: CommandFormatter) -> Iterator[Finding]:
    """Report failing updates, databases and tables that are not followed, and followers that cannot start."""
    for each in databases:
        for table, sql in each.repairs.items():
            problem = f"UPDATE and DELETE on {table} fail, because it is published without a usable identity"
            remedy = Remedy(f"run this in PostgreSQL as a superuser or the owner: {sql}")
            yield Finding("follower", each.label, problem, remedy)
        if each.configuration_error:
            problem = f"this host's follower cannot start: {' '.join(each.configuration_error.split())}"
            remedy = Remedy("make that change, or correct the --follow options of `up`; the follower retries")
            yield Finding("follower", each.label, problem, remedy)
        elif each.state != OK:
            remedy = _remedy(each, format_cmd)
            yield Finding("follower", each.label, each.summary, remedy)
        elif each.active and each.active.detail and not each.repairs:
            problem = f"some tables are not followed: {each.active.detail}"
            remedy = Remedy("make that change in PostgreSQL, or correct the follower's tables")
            yield Finding("follower", each.label, problem, remedy)


def _remedy(database: FollowedDatabase, format_cmd: CommandFormatter) -> Remedy:
    if database.state == UNKNOWN:
        return Remedy(f"restore that node, or delete the key {REPORTS_KEY} if a client has overwritten it")
    if database.state == LAGGING:
        return Remedy(
            "look for a very large transaction or a lagging --replica in PostgreSQL, and check that the "
            "follower has enough CPU time"
        )
    if database.is_supervised:
        return Remedy("fix the error in the follower's log", format_cmd("logs follower"))
    if any(each.is_alive for each in database.followers):
        return Remedy("fix the reported error; the follower keeps retrying")
    forget = f"follow --forget {shlex.quote(database.name)}"
    forget = f"{program_name()} {forget} --url URL" if database.port else format_cmd(forget)
    return Remedy(
        f"start `{program_name()} follow` again, or run `{forget}` if the database is no longer cached"
    )

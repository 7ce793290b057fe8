"""Converts between a host's backup schedule and follower, and their facts. No I/O."""

import attrs

from pycluster.supervisor.configuration.facts import Facts
from pycluster.supervisor.directory.duties import (
    BACKUP_COUNT,
    BACKUP_INTERVAL,
    BACKUPS,
    FOLLOWER,
    Duty,
    describe_scope,
    scope_of,
)
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.duties.follower_settings import FollowerSettings


def describe_duties(host_id: str, schedule: Schedule, follower: FollowerSettings | None) -> dict[str, str]:
    """Return the facts of a host's backup schedule and follower."""
    duties = []
    facts: dict[str, str] = {}
    if schedule.folder:
        # The map holds only valid text.
        duties.append(Duty(host_id, BACKUPS, schedule.folder.encode(errors="replace").decode()))
        facts |= describe_schedule(schedule)
    if follower is not None:
        duties.append(Duty(host_id, FOLLOWER, follower.name))
        facts |= describe_scope(follower.name, tables=follower.tables, schemas=follower.schemas)
    return facts | {each.fact: each.subject for each in duties}


def describe_schedule(schedule: Schedule) -> dict[str, str]:
    """Return the facts of a backup schedule."""
    return {BACKUP_INTERVAL: str(schedule.every_s), BACKUP_COUNT: str(schedule.keep)}


def schedule_with(schedule: Schedule, facts: Facts) -> Schedule:
    """Return `schedule` with the cluster's interval and retention."""
    every_s, keep = facts.get(BACKUP_INTERVAL) or schedule.every_s, facts.get(BACKUP_COUNT) or schedule.keep
    return attrs.evolve(schedule, every_s=int(every_s), keep=int(keep))


def follower_with(follower: FollowerSettings, facts: Facts) -> FollowerSettings:
    """Return `follower` with the cluster's tables and schemas."""
    own = describe_scope(follower.name, tables=follower.tables, schemas=follower.schemas)
    wanted = {name: facts.get(name) or value for name, value in own.items()}
    if wanted == own:
        return follower
    tables, schemas = (scope_of(wanted, follower.name, kind) for kind in ("tables", "schemas"))
    return attrs.evolve(follower, tables=tables, schemas=schemas)

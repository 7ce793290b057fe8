"""The `up` options for scheduled backups and the follower. No I/O."""

from collections.abc import Sequence
from typing import Protocol

import attrs

from pycluster.supervisor.changes.description.duties import describe_schedule, schedule_with
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.configuration.facts import Facts
from pycluster.supervisor.directory.duties import BACKUP_COUNT, BACKUP_INTERVAL, BACKUPS
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.duties.follower_settings import FollowerSettings


@attrs.frozen
class DutyChange[T]:
    """The effect of the options of one duty.

    Attributes:
        settings: This host's new settings.
        facts: The facts of the cluster's description that the options state.
        current: The duty's facts before the change.
        subject: The backup folder or database that the options assign to this host. Empty ends the duty, and
            None leaves it unchanged.
        notes: Messages about the change.
    """

    settings: T
    facts: Facts
    current: Facts = attrs.field(factory=dict)
    subject: str | None = None
    notes: Sequence[str] = ()


class FollowerRequest(Protocol):
    """The follower's options. The command line implements this, because it has the parsers of `cdc`."""

    def applied_to(self, seen: Observation) -> DutyChange[FollowerSettings | None]:
        """Return the effect of the options. Raises `InputError`."""


@attrs.frozen
class BackupOptions:
    """The backup options, with an absolute `folder`. An omitted option is None."""

    folder: str | None = None
    every: str | None = None
    keep: int | None = None

    def applied_to(self, seen: Observation) -> DutyChange[Schedule]:
        """Return the effect of the options. Raises `SupervisorError`."""
        if BACKUPS in seen.unreadable and not self.folder:
            raise seen.unreadable[BACKUPS]
        before = seen.schedule if seen.schedule.folder else schedule_with(seen.schedule, seen.facts)
        runs_elsewhere = not before.folder and seen.has_other_hosts
        after = before.with_options(**attrs.asdict(self), runs_elsewhere=runs_elsewhere)
        given = {BACKUP_INTERVAL: self.every, BACKUP_COUNT: self.keep}
        facts = {name: value for name, value in describe_schedule(after).items() if given[name] is not None}
        if self.folder == "":
            facts |= seen.dismissals(BACKUPS)
        current = describe_schedule(before.with_options(folder=None, every=None, keep=None))
        return DutyChange(after, facts, current, self.folder)

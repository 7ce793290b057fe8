"""The `up` options for scheduled backups."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import attrs
import click

from pycluster.supervisor.changes.description.duties import (
    BACKUP_COUNT,
    BACKUP_INTERVAL,
    describe_schedule,
    schedule_with,
)
from pycluster.supervisor.changes.description.last_start import StartFacts, outdated_warning
from pycluster.supervisor.changes.description.saved_duties import (
    dismissed_duties,
    review_duties,
    review_own_duty,
    saved_duties,
)
from pycluster.supervisor.directory.bus_state import has_other_hosts
from pycluster.supervisor.directory.duties import BACKUPS
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.duties.backup_schedule import INTERVAL_DEFAULT, KEEP_COUNT_DEFAULT, Schedule
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.wording import join_truncated

F = TypeVar("F", bound=Callable[..., Any])


def _absolute_path(folder: str | None) -> str | None:
    """Make a path absolute. None and the empty string are returned unchanged."""
    return folder and str(Path(folder).absolute())


@attrs.frozen
class BackupOptions:
    """The backup options from the command line. An omitted option is None."""

    folder: str | None = attrs.field(converter=_absolute_path)
    every: str | None
    keep: int | None

    @property
    def any_given(self) -> bool:
        """True if at least one backup option was given."""
        return self != BackupOptions(None, None, None)

    def check(self, directory: ClusterDirectory, *, is_joining: bool) -> None:
        """Raise `InputError` or `SupervisorError` if the options are invalid, or the folder is unusable."""
        self.applied_to(directory, is_joining=is_joining)
        if self.folder:
            _check_backup_dir(Path(self.folder))

    def apply_to_running(self, directory: ClusterDirectory) -> None:
        """Send the options to the running supervisor and print the new schedule. Raises `SupervisorError`."""
        schedule = self.applied_to(directory)
        request = {"t": "ScheduleBackups", **attrs.asdict(self), "facts": self.stated_facts(directory)}
        reply = control.request(directory.control_socket, request)
        folders = dict.fromkeys(each.subject for each in saved_duties(directory, BACKUPS)[0])
        if not schedule.folder and folders:
            elsewhere = f"{join_truncated([*folders])} on other hosts"
            schedule = attrs.evolve(schedule, folder=elsewhere)
        for line in (schedule, *reply.get("problems", ())):
            click.echo(line, err=True)

    def applied_to(self, directory: ClusterDirectory, *, is_joining: bool = False) -> Schedule:
        """Return the stored schedule with these options applied. Raises `InputError`."""
        try:
            before = Schedule.load(directory.path)
        except InputError:
            if not self.folder:
                raise
            before = Schedule()
        runs_elsewhere = not before.folder and (is_joining or has_other_hosts(directory))
        if not before.folder:
            before = schedule_with(before, saved_duties(directory, BACKUPS)[1])
        return before.with_options(
            folder=self.folder, every=self.every, keep=self.keep, runs_elsewhere=runs_elsewhere
        )

    def stated_facts(self, directory: ClusterDirectory) -> dict[str, str]:
        """Return the facts of the cluster's description that these options state. Raises `InputError`."""
        given = {BACKUP_INTERVAL: self.every, BACKUP_COUNT: self.keep}
        schedule = describe_schedule(self.applied_to(directory))
        facts = {name: value for name, value in schedule.items() if given[name] is not None}
        return facts | (dismissed_duties(directory, BACKUPS) if self.folder == "" else {})

    def store_for_start(self, directory: ClusterDirectory, start: StartFacts) -> StartFacts:
        """Store the options that are not outdated, and return `start` with their facts."""
        if self.folder is not None:
            stored = _stored_folder(directory)
            start, is_outdated = review_own_duty(
                directory, start, BACKUPS, stated=self.folder, current=stored
            )
            if is_outdated:
                click.echo(outdated_warning("--backup-dir and the backup schedule"), err=True)
                return start
        current = BackupOptions(self.folder, None, None).applied_to(directory)
        start, outdated = review_duties(
            directory, start, self.stated_facts(directory), describe_schedule(current)
        )
        every, keep = (BACKUP_INTERVAL in outdated, BACKUP_COUNT in outdated)
        for option, is_outdated in (("--backup-every", every), ("--backup-keep", keep)):
            if is_outdated:
                click.echo(outdated_warning(option), err=True)
        remaining = BackupOptions(self.folder, None if every else self.every, None if keep else self.keep)
        remaining.applied_to(directory).store(directory.path)
        return start


def _stored_folder(directory: ClusterDirectory) -> str | None:
    try:
        return Schedule.load(directory.path).folder
    except InputError:
        return None  # The new options replace a corrupt file.


def _check_backup_dir(folder: Path) -> None:
    """Raise `SupervisorError` if the folder is not writable or cannot be created."""
    existing = next(path for path in (folder, *folder.parents) if path.exists())
    if not existing.is_dir():
        raise InputError(f"--backup-dir {folder}: {existing} is not a directory")
    if not os.access(existing, os.W_OK | os.X_OK):
        raise SupervisorError(f"--backup-dir {folder}: cannot write to {existing}")


def backup_options(command: F) -> F:
    """Add `--backup-dir`, `--backup-every` and `--backup-keep` to a command."""
    for option in (
        click.option(
            "--backup-keep",
            type=click.IntRange(1),
            help=f"Number of backups to keep.  [default: {KEEP_COUNT_DEFAULT}]",
        ),
        click.option(
            "--backup-every",
            metavar="TIME",
            help=f"Interval between backups, such as 6h.  [default: {INTERVAL_DEFAULT}]",
        ),
        click.option(
            "--backup-dir", metavar="FOLDER", help='Write scheduled backups to this folder; "" disables them.'
        ),
    ):
        command = option(command)
    return command

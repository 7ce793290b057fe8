"""The backup schedule (interval, folder and retention), stored in `DIR/backups.json`."""

import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Self

import attrs

from pycluster.runtime import clock
from pycluster.runtime.files import replace_file
from pycluster.runtime.parsing.units import SECOND_US, parse_duration_us
from pycluster.supervisor.duties.backup_series import backup_series
from pycluster.supervisor.errors import InputError

SCHEDULE_FILE_NAME = "backups.json"
INTERVAL_DEFAULT, INTERVAL_S_DEFAULT = "24h", 24 * 3_600
KEEP_COUNT_DEFAULT = 7
INTERVAL_S_MIN = 60
STORED_FAILURES_MAX = 100
"""Number of failures that are stored; older ones are dropped."""
CLOCK_SKEW_MS_MAX = 15 * 60_000
"""How far the clock of another host that shares the folder may be ahead of this host's clock."""
PARTIAL_SUFFIX = ".partial"
"""Suffix of a backup folder that is being written or deleted."""

_SECONDS_PER_UNIT = {"s": 1, "m": 60, "h": 3_600, "d": 86_400, "w": 604_800}
_TIME_FORMAT = "%Y%m%dT%H%M%SZ"


@attrs.frozen
class Failure:
    """A failed backup."""

    unix_ms: int
    problem: str

    def __str__(self) -> str:
        when = datetime.fromtimestamp(self.unix_ms / 1_000).astimezone().isoformat(" ", "seconds")
        return f"{when}  backup failed: {self.problem}"


@attrs.frozen(kw_only=True)
class Schedule:
    """The backup schedule of one cluster.

    Attributes:
        folder: Parent folder of the backups. Each backup is named after its `backup_series` and its time.
            Empty disables backups.
        every_s: Interval between backups.
        keep: Number of backups to keep.
        failures: The most recent failures, oldest first.
    """

    folder: str = ""
    every_s: int = 0
    keep: int = KEEP_COUNT_DEFAULT
    failures: tuple[Failure, ...] = ()

    def __str__(self) -> str:
        if not self.folder:
            return "scheduled backups are disabled"
        units = (
            (self.every_s // size, unit)
            for unit, size in _SECONDS_PER_UNIT.items()
            if not self.every_s % size
        )
        count, unit = min(units)
        return f"backing up every {count}{unit} to {self.folder}, keeping the last {self.keep}"

    def failures_since(self, unix_ms: int) -> list[Failure]:
        """Return the failures from `unix_ms` until now, skipping those of a clock that was ahead."""
        return [each for each in self.failures if unix_ms <= each.unix_ms <= clock.unix_ms()]

    @classmethod
    def load(cls, directory: Path) -> Self:
        """Read the schedule from a cluster directory. Raises `InputError` if the file is corrupt."""
        path = directory / SCHEDULE_FILE_NAME
        try:
            fields: dict[str, Any] = json.loads(path.read_text())
            failures = tuple(Failure(each["unix_ms"], each["problem"]) for each in fields["failures"])
            return cls(
                folder=fields["folder"], every_s=fields["every_s"], keep=fields["keep"], failures=failures
            )
        except FileNotFoundError:
            return cls()
        except (ValueError, KeyError, TypeError) as exc:
            raise InputError(
                f"{path} is corrupt ({exc!r}); pass --backup-dir to create a new schedule"
            ) from exc

    def store(self, directory: Path) -> None:
        """Write the schedule atomically. Raises `OSError`."""
        text = json.dumps(attrs.asdict(self), indent=2) + "\n"
        replace_file(directory / SCHEDULE_FILE_NAME, text.encode(), mode=0o600)

    def with_options(
        self, *, folder: str | None, every: str | None, keep: int | None, runs_elsewhere: bool = False
    ) -> Self:
        """Return the schedule with `up` options applied; None leaves a value unchanged.

        `runs_elsewhere` means that other hosts may have a folder. Raises `InputError`.
        """
        chosen = self.folder if folder is None else folder
        if not (chosen or runs_elsewhere) and (every is not None or keep is not None):
            raise InputError("--backup-every and --backup-keep require --backup-dir")
        every_s = self.every_s or INTERVAL_S_DEFAULT if every is None else _parse_interval_s(every)
        return attrs.evolve(self, folder=chosen, every_s=every_s, keep=self.keep if keep is None else keep)

    def with_failure(self, problem: str) -> Self:
        """Return the schedule with a failure recorded at the current time."""
        failures = (*self.failures, Failure(clock.unix_ms(), problem))[-STORED_FAILURES_MAX:]
        return attrs.evolve(self, failures=failures)


def _parse_interval_s(text: str) -> int:
    try:
        duration_us = parse_duration_us(text)
    except ValueError as exc:
        raise InputError(f"--backup-every {text}: {exc}") from exc
    if duration_us is None:
        raise InputError(f"--backup-every {text!r} is not a duration; use a value such as 6h, 30m or 1d")
    seconds = duration_us // SECOND_US
    if seconds < INTERVAL_S_MIN:
        raise InputError(f"--backup-every {text}: the interval must be at least one minute")
    return seconds


def backup_name(series: str, unix_ms: int) -> str:
    """Return the folder name for a backup taken at `unix_ms`."""
    return f"{series}-{datetime.fromtimestamp(unix_ms / 1_000, UTC).strftime(_TIME_FORMAT)}"


def list_backups(folder: Path, series: str) -> dict[Path, int]:
    """Map each complete backup of a series in `folder` to its Unix time in milliseconds, oldest first."""
    found: dict[Path, int] = {}
    for path in sorted(folder.glob(f"{series}-*Z")):
        try:
            time = datetime.strptime(path.name.partition("-")[2], _TIME_FORMAT).replace(tzinfo=UTC)
        except ValueError:
            # Not a name that the scheduler generates.
            continue
        unix_ms = round(time.timestamp() * 1_000)
        # Treat a future timestamp as oldest, so that it neither delays the next backup nor escapes pruning.
        found[path] = unix_ms if unix_ms <= clock.unix_ms() + CLOCK_SKEW_MS_MAX else 0
    return dict(sorted(found.items(), key=lambda each: each[1]))


def last_backup_error(directory: Path, cluster_id: str) -> str:
    """Return the message for `status` if the latest backup failed, or an empty string."""
    try:
        schedule = Schedule.load(directory)
    except InputError as exc:
        return str(exc)
    if not schedule.folder or not schedule.failures:
        return ""
    series = backup_series(directory, cluster_id)
    newest_ms = max(list_backups(Path(schedule.folder), series).values(), default=0)
    failures = schedule.failures_since(newest_ms)
    return str(failures[-1]) if failures else ""

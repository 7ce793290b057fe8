"""Redis's process options, which apply to one invocation of `up` and are not stored with the cluster."""

from pathlib import Path
from typing import Self

import attrs

from pycluster.supervisor.errors import InputError


@attrs.frozen
class ProcessOptions:
    """The process options of one invocation.

    Attributes:
        pid_file: The file that receives the supervisor's pid; empty for none.
        detach: True for `--daemonize yes`.
        notes: Warnings about options that have no effect.
    """

    pid_file: str
    detach: bool
    notes: tuple[str, ...]

    @classmethod
    def pop_from(cls, settings: dict[str, str]) -> Self:
        """Remove the process options from `settings`. Raise `InputError` for an invalid value."""
        daemonize = settings.pop("daemonize", "no").lower()
        if daemonize not in ("yes", "no"):
            raise InputError(f"--daemonize must be yes or no, not {daemonize!r}")
        pid_file = settings.pop("pidfile", "")
        notes = []
        if settings.pop("logfile", ""):
            notes.append("--logfile is ignored: a cluster writes its logs to its directory")
        return cls(str(Path(pid_file).absolute()) if pid_file else "", daemonize == "yes", tuple(notes))

"""Supervisor errors, with one class for each way in which a caller can react."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager

HOST_CONFIG_NAME = "this host's configuration"
"""The name in a `ConflictError` about anything that is not cluster-wide."""
STOPPED_DURING_REEXEC_ERROR = "the cluster was stopped while its supervisor was being replaced"

_INVALID_PATH_ERRNOS = frozenset(
    {errno.ENOENT, errno.ENOTDIR, errno.EISDIR, errno.EEXIST, errno.ENAMETOOLONG, errno.ELOOP}
)
"""Error numbers that indicate an invalid path."""
_RESOURCE_ERRNOS = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})


class SupervisorError(Exception):
    """An operation failed. Unless it is an `InputError`, the command line exits with status 1."""

    @property
    def reason(self) -> str:
        """The cause, for use inside another message."""
        return str(self.args[0])


class InputError(SupervisorError):
    """The user's input is invalid. The message is one line, and the command line exits with status 2."""


class RefusedChangeError(SupervisorError):
    """A change was refused before any host applied it."""

    def __init__(self, reason: str, advice: str = "") -> None:
        super().__init__(reason)
        self._advice = f"; {advice}" if advice else ""

    def __str__(self) -> str:
        return f"{self.reason}. Nothing has changed{self._advice}"


class InvalidChangeError(RefusedChangeError, InputError):
    """A change was refused, and repeating it unmodified would not help."""


class UnresponsiveHostsError(RefusedChangeError):
    """No host has objected to a change, but some have not checked it."""


class ConflictError(RefusedChangeError):
    """Another command has changed something that this change depends on. `names` lists those things."""

    def __init__(self, *names: str) -> None:
        reason = f"another command has changed {', '.join(names)} at the same time"
        super().__init__(reason, "check the current values and retry")
        self.names = names


class StartError(SupervisorError):
    """The cluster failed to start: a process exited or did not respond in time."""


class NotRunningError(SupervisorError):
    """No supervisor is listening in this directory."""


class LostSupervisorError(NotRunningError):
    """The supervisor exited before replying. It may have started to execute the request."""


class NoAnswerError(SupervisorError):
    """The supervisor is running but not responding, because it is suspended or hung."""


def file_error(doing: str, error: OSError) -> SupervisorError:
    """Convert a file system error; `doing` is a message prefix such as `cannot write to DIR`.

    An invalid path becomes an `InputError`. A full or read-only disk, a permission error or too many open
    files become a `SupervisorError`.
    """
    error_class = InputError if error.errno in _INVALID_PATH_ERRNOS else SupervisorError
    return error_class(f"{doing}: {error.strerror or error}")


@contextmanager
def translate_file_errors(doing: str) -> Iterator[None]:
    """Raise the `file_error` of any `OSError` in the block."""
    try:
        yield
    except OSError as exc:
        raise file_error(doing, exc) from exc


def port_error(problem: str, number: int | None) -> SupervisorError:
    """Build the error for a failed bind: an `InputError`, unless errno `number` indicates resource
    exhaustion.
    """
    return (SupervisorError if number in _RESOURCE_ERRNOS else InputError)(problem)

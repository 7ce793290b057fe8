"""Supervisor errors, with one class for each way in which a caller can react."""

import errno

NOTHING_CHANGED = ". Nothing has changed"
"""Ends the message of a cluster-wide change that was rejected before any host applied it."""

STOPPED_DURING_REEXEC_ERROR = "the cluster was stopped while its supervisor was being replaced"

_INVALID_PATH_ERRNOS = frozenset(
    {errno.ENOENT, errno.ENOTDIR, errno.EISDIR, errno.EEXIST, errno.ENAMETOOLONG, errno.ELOOP}
)
"""Error numbers that indicate an invalid path."""
_RESOURCE_ERRNOS = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})


class SupervisorError(Exception):
    """An operation failed. Unless it is an `InputError`, the command line exits with status 1."""


class InputError(SupervisorError):
    """The user's input is invalid. The message is one line, and the command line exits with status 2."""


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


def port_error(problem: str, number: int | None) -> SupervisorError:
    """Build the error for a failed bind: an `InputError`, unless errno `number` indicates resource
    exhaustion.
    """
    return (SupervisorError if number in _RESOURCE_ERRNOS else InputError)(problem)

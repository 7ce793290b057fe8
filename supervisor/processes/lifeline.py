"""Starts subprocesses that exit when this process does, by watching a shared socket."""

import socket
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence

from pycluster.runtime.secret_settings import move_secrets_to_env


def start_with_lifeline(
    build_args: Callable[[str], Sequence[str]],
    settings: Mapping[str, str],
    *,
    stdout: int,
    stderr: int,
    interpreter: str | None = None,
) -> tuple[subprocess.Popen[str], socket.socket]:
    """Run a Python module in a subprocess that exits when its socket to this process closes.

    Args:
        build_args: Builds the module name and arguments from the descriptor number of the child's socket.
        settings: Redis settings by name. They are passed as options, or as environment variables if secret.
        stdout: As in `subprocess.Popen`.
        stderr: As in `subprocess.Popen`.
        interpreter: The Python executable. None means the running one.

    Returns:
        The process and the parent's end of the socket.
    """
    environment, others = move_secrets_to_env(settings)
    options = [arg for name, value in others.items() for arg in (f"--{name}", value)]
    parent_end, child_end = socket.socketpair()
    with child_end:
        process = subprocess.Popen(
            [interpreter or sys.executable, "-m", *build_args(str(child_end.fileno())), *options],
            env=environment,
            pass_fds=[child_end.fileno()],
            stdin=subprocess.DEVNULL,
            stdout=stdout,
            stderr=stderr,
            text=True,
            # Keep Ctrl-C away from the child, which exits when this process closes the socket.
            start_new_session=True,
        )
    return process, parent_end


def last_error_line(process: subprocess.Popen[str]) -> str:
    """Wait for a pycluster command to exit, and return its error: the last line of its standard error.

    Earlier lines report changed settings, not errors.
    """
    return process.communicate()[1].strip().rpartition("\n")[2].removeprefix("pycluster: ")

"""Replaces a supervisor with the installed version by calling `exec` in the same process.

The supervisor's parent (a terminal, service manager or container runtime) sees no change, and the nodes and
the bus keep running.
"""

import os
import signal
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NoReturn, Self

import attrs

from pycluster.runtime.reporting.line_queue import flush_all
from pycluster.supervisor.errors import InputError

PYTHONPATH_ENV_VAR = "PYTHONPATH"


@attrs.frozen(kw_only=True)
class ReexecCommand:
    """The command line of the replacement process.

    Attributes:
        words: The interpreter and its arguments.
        search_path: The value of `PYTHONPATH`; empty leaves it unset.
    """

    words: tuple[str, ...]
    search_path: str = ""

    @classmethod
    def from_current_environment(cls, directory: Path, command: str = "up") -> Self:
        """Build the command for a supervisor or `witness` from this process's Python environment."""
        words = (sys.executable, "-m", "pycluster.supervisor", command, "--dir", str(directory))
        flag = ("--successor",) if command == "up" else ()
        return cls(words=(*words, *flag), search_path=os.environ.get(PYTHONPATH_ENV_VAR, ""))

    def to_plain(self) -> dict[str, Any]:
        """Serialize the command for a request."""
        return {"words": list(self.words), "search_path": self.search_path}

    @classmethod
    def from_plain(cls, fields: Mapping[str, Any]) -> Self:
        """Parse the output of `to_plain`. Raises `InputError` if the interpreter is not executable."""
        words = tuple(map(str, fields["words"]))
        if not os.access(words[0], os.X_OK):
            raise InputError(f"{words[0]} is not executable on this host")
        return cls(words=words, search_path=str(fields["search_path"]))

    def execute(self, *, lifeline: int | None = None, pid_file: str = "") -> NoReturn:
        """Exec the replacement.

        `lifeline` and `pid_file` are passed on from `up`. Raises `OSError`.
        """
        words = list(self.words)
        if lifeline is not None:
            os.set_inheritable(lifeline, True)
            words += ["--lifeline", str(lifeline)]
        if pid_file:
            words += ["--pidfile", pid_file]
        environment = {name: value for name, value in os.environ.items() if name != PYTHONPATH_ENV_VAR}
        if self.search_path:
            environment[PYTHONPATH_ENV_VAR] = self.search_path
        flush_all()
        sys.stdout.flush()
        sys.stderr.flush()
        # PID 1 would lose a SIGTERM until the replacement has a handler.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM] if os.getpid() == 1 else [])
        try:
            os.execve(words[0], words, environment)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

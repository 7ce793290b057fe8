"""Restarts this host's processes at the request of another host.

The restart runs in a separate process, because it also restarts the bus. That process runs the currently
installed version. It reports its progress to both the current bus and the restarted bus through
``restart.json``.
"""

import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pycluster.cluster.messages.host_requests import RestartStatus
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.parsing.text import split_lines

RECORD_FILE_NAME = "restart.json"
LOG_FILE_NAME = "restart.log"
OUTPUT_BYTES_MAX = 500
"""How much output to report from a restart process that exited early."""


class RestartRecord:
    """The contents of ``restart.json``. Only one process writes the file at a time."""

    def __init__(self, directory: Path, process: ProcessIdentity) -> None:
        self._path = directory / RECORD_FILE_NAME
        self._fields: dict[str, Any] = {**process.to_record(), "lines": [], "is_over": False, "problem": ""}

    def add_line(self, line: str) -> None:
        """Append a progress line."""
        self._fields["lines"].append(line)
        self.write()

    def finish(self, problem: str = "") -> None:
        """Mark the restart as finished, with an error message if it failed."""
        self._fields |= {"is_over": True, "problem": problem}
        self.write()

    def write(self) -> None:
        """Write the file atomically."""
        new = self._path.with_suffix(".new")
        new.write_text(json.dumps(self._fields))
        new.replace(self._path)


def read_restart_progress(directory: Path) -> RestartStatus | None:
    """Return the progress of the last remotely requested restart, or None if there was none."""
    try:
        fields = json.loads((directory / RECORD_FILE_NAME).read_text())
    except FileNotFoundError:
        return None
    is_alive = ProcessIdentity.from_record(fields) is not None
    if not is_alive:
        # The process may have recorded its result and exited since the first read.
        fields = json.loads((directory / RECORD_FILE_NAME).read_text())
    problem = fields["problem"]
    if not fields["is_over"] and not is_alive:
        output = (directory / LOG_FILE_NAME).read_bytes()[-OUTPUT_BYTES_MAX:].decode(errors="replace")
        last = next(
            (line for line in reversed(split_lines(output)) if line.strip()), "the process was killed"
        )
        problem = f"the restart process exited early: {last}"
    return RestartStatus(
        lines=tuple(fields["lines"]), is_done=fields["is_over"] or not is_alive, problem=problem
    )


class HostRestarter:
    """Starts host restarts, one at a time.

    Args:
        directory: The local cluster directory.
        command: Overrides the restart command, which by default runs in the current Python environment.
    """

    def __init__(self, directory: Path, command: Sequence[str] = ()) -> None:
        self._directory = directory
        self._command = command or (
            *(sys.executable, "-m", "pycluster.supervisor.requested_renewal"),
            str(directory),
        )
        self._process: subprocess.Popen[bytes] | None = None

    def begin(self) -> RestartStatus:
        """Restart all of this host's processes, or return the progress of a restart that is already
        running.
        """
        current = read_restart_progress(self._directory)
        if current is not None and not current.is_done:
            return current
        with (self._directory / LOG_FILE_NAME).open("wb") as output:
            self._process = subprocess.Popen(
                self._command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                # Use a new session, so that the child survives this process.
                start_new_session=True,
            )
        identity = ProcessIdentity.from_pid(self._process.pid)
        if identity is not None:
            RestartRecord(self._directory, identity).write()
        return RestartStatus()

    def state(self) -> RestartStatus:
        """Return the progress of the restart."""
        if self._process is not None:
            # Reap the process if it has exited.
            self._process.poll()
        not_requested = RestartStatus(problem="no restart has been requested", is_done=True)
        return read_restart_progress(self._directory) or not_requested

"""Restarts this host's processes at the request of another host.

The restart runs in a separate process, because it also restarts the bus. That process runs the currently
installed version. It reports its progress to both the current bus and the restarted bus through
``restart.json``.
"""

import json
import logging
import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from pycluster.cluster.messages.host_requests import RestartStatus
from pycluster.runtime.files import replace_file
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.parsing.text import split_lines
from pycluster.shared_state.restarts import RESTART_PROGRESS_FILE_NAME

log = logging.getLogger(__name__)

LOG_FILE_NAME = "restart.log"
OUTPUT_CHARS_MAX = 500
"""How much output to report from a restart process that exited early."""


class RestartRecord:
    """The contents of ``restart.json``. Only one process writes the file at a time."""

    def __init__(self, directory: Path, process: ProcessIdentity) -> None:
        self._path = directory / RESTART_PROGRESS_FILE_NAME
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
        """Replace the file atomically and durably. Raises `OSError`."""
        replace_file(self._path, json.dumps(self._fields).encode())


def read_restart_progress(directory: Path) -> RestartStatus | None:
    """Return the progress of the last remotely requested restart, or None if it has no valid record."""
    path = directory / RESTART_PROGRESS_FILE_NAME
    try:
        fields = json.loads(path.read_text())
        is_alive = ProcessIdentity.from_record(fields) is not None
        if not is_alive:
            # The process may have recorded its result and exited since the first read.
            fields = json.loads(path.read_text())
    except FileNotFoundError:
        return None
    except ValueError as exc:
        # Releases before 0.8.0 did not fsync the file, so a power failure could truncate it.
        log.warning("ignoring %s: %s", path, exc)
        return None
    problem = fields["problem"]
    if not fields["is_over"] and not is_alive:
        log_file = directory / LOG_FILE_NAME
        output = log_file.read_text(errors="replace")[-OUTPUT_CHARS_MAX:] if log_file.exists() else ""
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
        self._start_lock = threading.Lock()

    def begin(self) -> RestartStatus:
        """Restart all of this host's processes, or return the progress of a restart that is already
        running. Blocks. Raises `OSError`.
        """
        with self._start_lock:
            current = read_restart_progress(self._directory)
            if current is not None and not current.is_done:
                return current
            self._start_process()
            return RestartStatus()

    def _start_process(self) -> None:
        with (self._directory / LOG_FILE_NAME).open("wb") as output:
            self._process = subprocess.Popen(
                self._command,
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                # Use a new session, so that the child survives this process.
                start_new_session=True,
            )
        assert self._process.stdin is not None
        # The process waits until its input is closed, so the record never has two writers.
        with self._process.stdin:
            try:
                if identity := ProcessIdentity.from_pid(self._process.pid):
                    RestartRecord(self._directory, identity).write()
            except OSError:
                self._process.kill()
                self._process.wait()
                raise

    def state(self) -> RestartStatus:
        """Return the progress of the restart."""
        if self._process is not None:
            # Reap the process if it has exited.
            self._process.poll()
        not_requested = RestartStatus(problem="no restart has been requested", is_done=True)
        return read_restart_progress(self._directory) or not_requested

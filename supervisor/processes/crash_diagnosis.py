"""Diagnoses why a node exited unexpectedly, as far as that is visible from outside."""

import signal
from pathlib import Path

from pycluster.supervisor.configuration.cgroups import oom_kill_count
from pycluster.supervisor.processes.log_tail import last_log_message
from pycluster.supervisor.processes.process import describe_exit_status
from pycluster.supervisor.processes.shutdown.nodes import is_disk_full

CRASH_LOOP_THRESHOLD = 3
"""This many consecutive crashes without a stable period count as a crash loop."""


class CrashDiagnoser:
    """Detects OOM kills from the cgroup's counter, which does not identify the killed process."""

    def __init__(self) -> None:
        self._oom_kills = oom_kill_count()

    def diagnose(self, exit_status: int | None, failures: int, log: Path) -> str:
        """Return a diagnosis of a crash for the user, or an empty string if a restart is likely to succeed.

        Args:
            exit_status: The exit status; negative for a signal, None if unknown.
            failures: The number of consecutive crashes, including this one.
            log: The node's log file.
        """
        before, self._oom_kills = self._oom_kills, oom_kill_count()
        if exit_status == -signal.SIGKILL and self._oom_kills > before:
            return "probably killed by the OOM killer: it has killed a process of the same cgroup"
        if failures < CRASH_LOOP_THRESHOLD:
            return ""
        if is_disk_full(log.parent):
            # The last message in the log is incomplete or unrelated.
            return f"crashing repeatedly: no space left in {log.parent}"
        return f"crashing repeatedly: {last_log_message(log) or describe_exit_status(exit_status)} ({log})"

"""Runs, suspends and kills the processes of a test."""

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos.signals import paused, stop_processes
from pycluster.runtime.lifecycle.processes import ProcessIdentity


@contextmanager
def running(args: Sequence[str], **popen_options: Any) -> Iterator[subprocess.Popen[str]]:
    """Run a program for the duration of the block, and kill it on exit if it is still running.

    The `Popen` context manager waits instead, so a failed assertion would hang until the test times out.
    """
    with subprocess.Popen(args, text=True, **popen_options) as process:
        try:
            yield process
        finally:
            process.kill()


def live_process(process: ProcessIdentity | int | None) -> ProcessIdentity:
    """Return a process, which may be given by its pid, and assert that it is running."""
    identity = ProcessIdentity.from_pid(process) if isinstance(process, int) else process
    assert identity is not None, f"the process is not running: {process}"
    assert identity.is_alive(), f"process {identity.pid} has exited"
    return identity


@contextmanager
def suspended(process: ProcessIdentity | int | None, *, must_survive: bool = False) -> Iterator[None]:
    """Suspend a process during the block. Unless it `must_survive`, the cluster may kill it as hung."""
    identity = live_process(process)

    def has_stopped() -> bool:
        # A thread in a disk operation finishes it first.
        threads = Path(f"/proc/{identity.pid}/task").glob("*/status")
        return all("\nState:\tT" in thread.read_text() for thread in threads)

    with paused(identity):
        wait_until(has_stopped, f"the suspension of process {identity.pid}")
        yield
        assert identity.is_alive() or not must_survive, f"process {identity.pid} exited while suspended"


def kill_process(process: ProcessIdentity | int | None) -> None:
    """Send SIGKILL to a process and wait until it has exited. Its parent need not reap it."""
    assert stop_processes(live_process(process), timeout_ms=round(1_000 * WAIT_TIMEOUT_S))

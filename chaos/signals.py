"""Suspends and kills the processes of a cluster under test."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.processes.process import wait_for_exit

EXIT_TIMEOUT_MS = 30_000


@contextmanager
def paused(*processes: ProcessIdentity) -> Iterator[None]:
    """Pause processes with SIGSTOP during the block."""
    try:
        for process in processes:
            process.send_signal(signal.SIGSTOP)
        yield
    finally:
        for process in processes:
            process.send_signal(signal.SIGCONT)


def stop_processes(
    *processes: ProcessIdentity, signum: signal.Signals = signal.SIGKILL, timeout_ms: int = EXIT_TIMEOUT_MS
) -> bool:
    """Send a signal to all processes at once, and return whether all have exited within the timeout."""
    for process in processes:
        process.send_signal(signum)
    return not wait_for_exit(processes, timeout_ms=timeout_ms)

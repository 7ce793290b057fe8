"""Runs `pycluster-server` as a subprocess."""

import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from support.processes import running

COMMAND = [sys.executable, "-m", "pycluster.server"]
READY = "Ready to accept connections"
EXIT_TIMEOUT_S = 50


@contextmanager
def running_server(*args: str, command_prefix: Sequence[str] = ()) -> Iterator[subprocess.Popen[str]]:
    """Run a server for the duration of the block, which is entered once the server logs that it is ready.

    `command_prefix` is a prefix for the command. Its own session gives the server its own share of CPU time.
    """
    argv = [*command_prefix, *COMMAND, *args]
    with running(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True) as process:
        assert process.stdout is not None
        output = ""
        while READY not in output:
            line = process.stdout.readline()
            assert line, f"the server exited during startup: {output}"
            output += line
        yield process


def executable(folder: Path) -> Path:
    """Write an executable wrapper script for `pycluster-server`, which third-party test suites require."""
    path = folder / "redis-server"
    path.write_text(f'#!/bin/sh\nexec {" ".join(COMMAND)} "$@"\n')
    path.chmod(0o755)
    return path

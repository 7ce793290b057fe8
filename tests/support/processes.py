"""Subprocesses that never outlive their test."""

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any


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

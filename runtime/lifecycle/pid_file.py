"""Writes a pid file for service managers and scripts."""

import contextlib
import logging
import os
from collections.abc import Iterator
from pathlib import Path

log = logging.getLogger(__name__)


@contextlib.contextmanager
def pid_file(path: str) -> Iterator[None]:
    """Write this process's pid to `path`, and remove the file on exit. An empty path disables this.

    A write failure is logged and otherwise ignored. The file is not removed if another process has replaced
    it.
    """
    line = f"{os.getpid()}\n"
    try:
        if path:
            Path(path).write_text(line)
            # Make the file world-readable for scripts, regardless of the umask.
            Path(path).chmod(0o644)
    except OSError as exc:
        log.warning("cannot write the pid file %s: %s", path, exc.strerror)
        path = ""
    try:
        yield
    finally:
        if path:
            with contextlib.suppress(OSError):
                if Path(path).read_text() == line:
                    Path(path).unlink()

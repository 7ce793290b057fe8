"""Daemonizes the current process."""

import contextlib
import os
import signal
import sys
from pathlib import Path
from typing import NoReturn, Protocol

from pycluster.runtime.lifecycle.interrupt import resume_interrupt
from pycluster.runtime.reporting.line_queue import flush_all


class DetachCallback(Protocol):
    """A callback that makes the parent exit, with status 0 if ``ok``, and redirects output to the
    log.
    """

    def __call__(self, ok: bool = True) -> None: ...


def daemonize(directory: Path, output: Path) -> DetachCallback:
    """Fork into the background. Returns only in the child, with a callback to call once startup is complete.

    The parent waits for that call, then exits with status 0, or 1 if the child reports a problem. If the
    child exits first, the parent exits with a nonzero status.

    Args:
        directory: The child's working directory.
        output: The file that receives the child's stdout and stderr after the callback.
    """
    read_fd, write_fd = os.pipe()
    flush_all()
    sys.stdout.flush()
    child = os.fork()
    if child != 0:
        os.close(write_fd)
        _wait_for_daemon(child, read_fd)
    os.close(read_fd)
    # Start a new session so that Ctrl-C and closing the terminal do not affect the server.
    os.setsid()
    os.chdir(directory)

    def detach(ok: bool = True) -> None:
        flush_all()
        sys.stdout.flush()
        null = os.open(os.devnull, os.O_RDWR)
        log = os.open(output, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        for descriptor, source in ((0, null), (1, log), (2, log)):
            os.dup2(source, descriptor)
        os.close(null)
        os.close(log)
        # The parent may have been killed, for example by closing its terminal. The server keeps running.
        with contextlib.suppress(BrokenPipeError):
            os.write(write_fd, b"serving" if ok else b"failing")
        os.close(write_fd)

    return detach


def _wait_for_daemon(child: int, read_fd: int) -> NoReturn:
    def interrupt(_signum: int, _frame: object) -> NoReturn:
        raise KeyboardInterrupt

    # Use os._exit to skip exit handlers: the child now owns the lock record and all other cleanup.
    try:
        resume_interrupt()
        signal.signal(signal.SIGTERM, interrupt)
        if report := os.read(read_fd, 16):
            os._exit(0 if report == b"serving" else 1)
        _pid, status = os.waitpid(child, 0)
        code = os.waitstatus_to_exitcode(status)
        if code <= 0:
            # The child was stopped and has not reported an error itself.
            os.write(2, b"the server was stopped before it was ready\n")
        os._exit(code if code > 0 else 1)
    except KeyboardInterrupt:
        os.kill(child, signal.SIGTERM)
        os.waitpid(child, 0)
        os._exit(128 + signal.SIGINT)

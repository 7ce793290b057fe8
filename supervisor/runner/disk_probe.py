"""Checks that a disk completes writes, before a planned restart depends on it."""

import logging
import os
import tempfile
from pathlib import Path

import trio

log = logging.getLogger(__name__)


async def is_stalled(folder: Path, *, timeout_s: float) -> bool:
    """Return whether a write and an fsync in `folder` take longer than `timeout_s`."""
    with trio.move_on_after(timeout_s) as scope:
        await trio.to_thread.run_sync(_write_and_fsync, folder, abandon_on_cancel=True)
    return scope.cancelled_caught


def _write_and_fsync(folder: Path) -> None:
    try:
        with tempfile.TemporaryFile(dir=folder, buffering=0) as file:
            file.write(b"\0")
            os.fsync(file.fileno())
    except OSError as exc:
        # A disk that fails has not stalled. The node's own save decides whether the error matters.
        log.debug("cannot write to %s: %s", folder, exc)

"""Keeps the client usable in a child process that is forked at any moment.

A child inherits every lock in its current state, but not the thread that would release it. The client's own
locks are replaced with :func:`after_fork`. The lock of a module that is being imported cannot be replaced, so
client calls import modules only inside :func:`defer_forks`.
"""

from __future__ import annotations

import contextlib
import logging  # noqa: F401  # its fork handler must run after ours, because imports need the lock it takes
import os
import threading
import time
from collections.abc import Callable, Iterator
from typing import Final

FORK_DELAY_MAX_S: Final = 60
"""Breaks the deadlock of a thread that forks during an import which another thread is waiting for."""

_blocks: dict[object, int] = {}
"""The thread ID of each running :func:`defer_forks` block."""
_forking = threading.RLock()


def after_fork(callback: Callable[[], object]) -> None:
    """Call ``callback`` in every forked child. Does nothing on Windows, which cannot fork."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=callback)


@contextlib.contextmanager
def defer_forks() -> Iterator[None]:
    """Make forks by other threads wait until the block exits. The block must not wait for I/O.

    Blocks of different threads can overlap, so they cannot deadlock with the locks of modules.
    """
    block = object()
    try:
        with _forking:
            _blocks[block] = threading.get_ident()
        yield
    finally:
        _blocks.pop(block, None)


def _wait_for_blocks() -> None:
    deadline_s = time.monotonic() + FORK_DELAY_MAX_S
    _forking.acquire()
    while {*_blocks.copy().values()} - {threading.get_ident()} and time.monotonic() < deadline_s:
        _forking.release()  # a running block may enter another one
        try:
            time.sleep(0.001)
        finally:
            _forking.acquire()


def _reset_in_child() -> None:
    # The lock may not be held: a server that embeds Python can skip the handlers before a fork.
    global _forking
    _forking = threading.RLock()
    _blocks.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_wait_for_blocks, after_in_parent=lambda: _forking.release(), after_in_child=_reset_in_child
    )

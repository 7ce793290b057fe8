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
"""Limits a fork's wait. Without it, forking during an import that another thread awaits would deadlock."""

_blocks: dict[object, int] = {}
"""The thread ID of each running :func:`defer_forks` block."""
_forking: set[int] = set()
"""The threads that are forking. This is not a lock, which an interrupted call could leave held for ever."""
_POLL_INTERVAL_S: Final = 0.001


def after_fork(callback: Callable[[], object]) -> None:
    """Call ``callback`` in every forked child. Does nothing on Windows, which cannot fork."""
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=callback)


@contextlib.contextmanager
def defer_forks() -> Iterator[None]:
    """Make forks by other threads wait until the block exits. The block must not wait for I/O.

    Blocks of different threads can overlap, so they cannot deadlock with the locks of modules.
    """
    block, thread_id = object(), threading.get_ident()
    try:
        # A block and a fork each register before they check for the other, so at most one of them proceeds.
        _blocks[block] = thread_id
        while _forking.copy() - {thread_id}:
            del _blocks[block]
            time.sleep(_POLL_INTERVAL_S)
            _blocks[block] = thread_id
        yield
    finally:
        _blocks.pop(block, None)


def _wait_for_blocks() -> None:
    deadline_s, thread_id = time.monotonic() + FORK_DELAY_MAX_S, threading.get_ident()
    _forking.add(thread_id)
    while {*_blocks.copy().values()} - {thread_id} and time.monotonic() < deadline_s:
        _forking.discard(thread_id)  # a running block may enter another one
        time.sleep(_POLL_INTERVAL_S)
        _forking.add(thread_id)


def _resume_in_parent() -> None:
    _forking.discard(threading.get_ident())


def _reset_in_child() -> None:
    _forking.clear()
    _blocks.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_wait_for_blocks, after_in_parent=_resume_in_parent, after_in_child=_reset_in_child
    )

"""Keeps the client usable in a child process that is forked at any moment.

A child inherits sockets, tokens and held locks, but no threads. The owner of such state registers with
:func:`track_forks` or :func:`after_fork`, and calls :func:`check_fork` before each use. Python's fork
handlers are not enough, because a server that forks from C, such as uWSGI, does not run them.

The lock of a module that is being imported cannot be replaced, so client calls import modules only inside
:func:`defer_forks`.
"""

import _thread
import contextlib
import importlib
import logging  # noqa: F401  # its fork handler must run after ours, because imports need the lock it takes
import mmap
import os
import sys
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from typing import Final, Protocol

FORK_DELAY_MAX_S: Final = 60
"""Limits a fork's wait. Without it, forking during an import that another thread awaits would deadlock."""

_blocks: dict[object, int] = {}
"""The thread ID of each running :func:`defer_forks` block."""
_forking: set[int] = set()
"""The threads that are forking. This is not a lock, which an interrupted call could leave held for ever."""
_POLL_INTERVAL_S: Final = 0.001
_MADV_WIPEONFORK: Final = 18


class ForkAware(Protocol):
    """An object with state that is valid in only one process."""

    def reset_after_fork(self) -> None:
        """Discard the parent's state without taking its locks. Runs again if the reset is interrupted."""


class _PidFlag:
    """Emulates a byte that a fork clears, by comparing process IDs."""

    _pid = 0

    def __getitem__(self, _index: int) -> int:
        return self._pid == os.getpid()

    def __setitem__(self, _index: int, value: int) -> None:
        self._pid = os.getpid() if value else 0


def _new_flag() -> mmap.mmap | _PidFlag:
    """Return a byte that is zero in a forked child. On Linux, reading it needs no system call."""
    if sys.platform == "linux":
        page = mmap.mmap(-1, mmap.PAGESIZE, mmap.MAP_PRIVATE)
        # An emulator that ignores all advice also accepts invalid advice.
        if _advise(page, _MADV_WIPEONFORK) and not _advise(page, -1):
            return page
    return _PidFlag()


def _advise(page: mmap.mmap, advice: int) -> bool:
    try:
        page.madvise(advice)
    except OSError:
        return False
    return True


IS_CURRENT: Final = _new_flag()
"""Item 0 is false from a fork until its reset is complete. Hot paths test it to save a function call."""
IS_CURRENT[0] = 1

_generation = 0
_callbacks: list[Callable[[], object]] = []
_tracked: weakref.WeakValueDictionary[int, ForkAware] = weakref.WeakValueDictionary()
# Both are keyed by process ID, because a process can fork while another of its threads runs a reset.
_reset_locks: dict[int, _thread.RLock] = {}
_pending_resets: dict[int, Iterator[Callable[[], object]]] = {}


def after_fork(callback: Callable[[], object]) -> None:
    """Register the reset of a module's state. See :meth:`ForkAware.reset_after_fork`."""
    check_fork()
    _callbacks.append(callback)


def track_forks(owner: ForkAware) -> None:
    """Reset ``owner`` in every forked child. The reference is weak."""
    check_fork()  # an earlier fork must not reset state that the child has created
    _tracked[id(owner)] = owner


def fork_generation() -> int:
    """Return a number that is constant in a process, and higher in its forked children."""
    check_fork()
    return _generation


def check_fork() -> None:
    """Run the registered resets if this is the first call since a fork. Other threads wait for them."""
    if IS_CURRENT[0]:
        return
    pid = os.getpid()
    with _reset_locks.setdefault(pid, _thread.RLock()):
        if pid in _pending_resets:  # reentered by a reset, a finalizer or a signal handler
            for reset in _pending_resets[pid]:
                reset()
        elif not IS_CURRENT[0]:
            try:
                _pending_resets[pid] = iter(_list_resets())
                for reset in _pending_resets[pid]:
                    reset()
                IS_CURRENT[0] = 1
            finally:
                _pending_resets.clear()


def _list_resets() -> list[Callable[[], object]]:
    owners = [reference() for reference in _tracked.valuerefs()]
    return [_reset_in_child, *_callbacks, *(one.reset_after_fork for one in owners if one is not None)]


@contextlib.contextmanager
def defer_forks() -> Iterator[None]:
    """Make forks by other threads wait until the block exits. The block must not wait for I/O.

    Blocks of different threads can overlap, so they cannot deadlock with the locks of modules.
    """
    check_fork()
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


def preload_for_c_forks(*modules: str) -> None:
    """Import a caller's lazy modules now under uWSGI, whose forks :func:`defer_forks` cannot delay."""
    if "uwsgi" in sys.modules:
        with defer_forks():
            for name in modules:
                importlib.import_module(f"pycluster.client.{name}")


def may_fork_from_c() -> bool:
    """Return whether this is uWSGI's master process, in which no thread of ours should outlive its call."""
    worker_id = getattr(sys.modules.get("uwsgi"), "worker_id", None)
    return worker_id is not None and worker_id() == 0


def _wait_for_blocks() -> None:
    check_fork()
    deadline_s, thread_id = time.monotonic() + FORK_DELAY_MAX_S, threading.get_ident()
    _forking.add(thread_id)
    while {*_blocks.copy().values()} - {thread_id} and time.monotonic() < deadline_s:
        _forking.discard(thread_id)  # a running block may enter another one
        time.sleep(_POLL_INTERVAL_S)
        _forking.add(thread_id)


def _resume_in_parent() -> None:
    _forking.discard(threading.get_ident())


def _reset_in_child() -> None:
    global _generation
    _generation += 1
    _forking.clear()
    _blocks.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_wait_for_blocks, after_in_parent=_resume_in_parent, after_in_child=check_fork)

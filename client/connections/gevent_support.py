"""Support for gevent, which monkey-patches sockets and ``select`` to yield to other greenlets.

gevent sockets block where native sockets return immediately, and they ignore kernel timeouts. gevent's
``poll`` reports no events with a zero timeout.

gevent may patch after the client was created, as in a worker of ``gunicorn --preload``. A greenlet that waits
for a native lock then freezes the process. Long-lived objects therefore use :class:`ThreadEvent` and
:class:`ThreadLocal`, and a mutex must be an ``RLock`` whose holder never waits.
"""

import _socket
import contextlib
import select
import socket
import sys
import threading
from collections.abc import Callable
from typing import Any


def is_gevent_patched() -> bool:
    """Return whether gevent has monkey-patched the socket module."""
    return socket.socket.recv_into is not _socket.socket.recv_into


def unpatched_poll() -> select.poll:
    """Return a poll object that gevent has not patched, for non-blocking checks."""
    monkey = sys.modules.get("gevent.monkey")
    poller: select.poll = select.poll() if monkey is None else monkey.get_original("select", "poll")()
    return poller


def has_green_threads() -> bool:
    """Return whether gevent has replaced threads with greenlets."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


class ThreadEvent:
    """Like ``threading.Event``, but safe against a late monkey patch and exceptions from signal handlers.

    Each waiter blocks on a lock of its own, which it creates when it starts to wait.
    """

    __slots__ = ("_gates", "_is_set")

    def __init__(self) -> None:
        self._is_set = False
        self._gates: list[threading.Lock] = []

    def is_set(self) -> bool:
        """Return whether the event is set."""
        return self._is_set

    def set(self) -> None:
        """Wake all waiters. Later waits return at once, until :meth:`clear` is called."""
        self._is_set = True
        for gate in self._gates.copy():
            with contextlib.suppress(RuntimeError):  # an earlier call has unlocked the gate
                gate.release()

    def clear(self) -> None:
        """Make later waits block."""
        self._is_set = False

    def wait(self, timeout_s: float | None = None) -> bool:
        """Wait until the event is set. Return False on timeout."""
        gate = threading.Lock()
        gate.acquire()
        limit_s = -1 if timeout_s is None else min(max(timeout_s, 0), threading.TIMEOUT_MAX)
        try:
            self._gates.append(gate)
            return self._is_set or gate.acquire(timeout=limit_s) or self._is_set
        finally:
            if gate in self._gates:
                self._gates.remove(gate)


class ThreadLocal:
    """Like ``threading.local``, but each greenlet has its own attributes even after a late monkey patch."""

    __slots__ = ("__weakref__", "_locals")
    _locals: dict[type, threading.local]

    def __init__(self) -> None:
        object.__setattr__(self, "_locals", {})

    def _current(self) -> threading.local:
        # A thread's main greenlet keeps the attributes that it has set before the patch.
        is_green = has_green_threads() and sys.modules["gevent"].getcurrent().parent is not None
        kind = threading.local if is_green else _native_local()
        return self._locals.get(kind) or self._locals.setdefault(kind, kind())

    def __getattr__(self, name: str) -> Any:
        return getattr(self._current(), name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._current(), name, value)

    def __delattr__(self, name: str) -> None:
        delattr(self._current(), name)


def _native_local() -> type[threading.local]:
    monkey = sys.modules.get("gevent.monkey")
    kind: type[threading.local] = (
        threading.local if monkey is None else monkey.get_original("threading", "local")
    )
    return kind


class GreenThread:
    """A background greenlet that a forked child can stop. It starts when its creator next yields.

    A patched ``threading.Thread`` survives a fork, keeps using the parent's sockets, and raises KeyError when
    it exits.
    """

    def __init__(self, target: Callable[[], None]) -> None:
        self._gevent, self._done = sys.modules["gevent"], ThreadEvent()
        self._greenlet = self._gevent.spawn_raw(self._run, target)

    def _run(self, target: Callable[[], None]) -> None:
        try:
            target()
        finally:
            self._done.set()

    def join(self) -> None:
        """Wait until the greenlet has exited."""
        self._done.wait()

    def kill(self) -> None:
        """Unwind the greenlet unless it is the caller, without running the event loop or other greenlets."""
        greenlet, hub = self._greenlet, self._gevent.get_hub()
        # The hubs of other native threads do not survive a fork.
        if greenlet.parent is hub and greenlet is not self._gevent.getcurrent():
            greenlet.parent = self._gevent.getcurrent()  # an exiting greenlet switches to its parent
            try:
                greenlet.throw()
            finally:
                greenlet.parent = hub

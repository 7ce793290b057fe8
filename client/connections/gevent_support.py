"""Support for gevent, which monkey-patches sockets and ``select`` to yield to other greenlets.

gevent sockets block where native sockets return immediately, and they ignore kernel timeouts. gevent's
``poll`` reports no events with a zero timeout.
"""

from __future__ import annotations

import _socket
import select
import socket
import sys
import threading
from collections.abc import Callable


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


class GreenThread:
    """A background greenlet that a forked child can stop. It starts when its creator next yields.

    A patched ``threading.Thread`` survives a fork, keeps using the parent's sockets, and raises KeyError when
    it exits.
    """

    def __init__(self, target: Callable[[], None]) -> None:
        self._gevent, self._done = sys.modules["gevent"], threading.Event()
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

"""Support for gevent, which monkey-patches sockets and ``select`` to yield to other greenlets.

gevent sockets block where native sockets return immediately, and they ignore kernel timeouts. gevent's
``poll`` reports no events with a zero timeout.
"""

from __future__ import annotations

import _socket
import select
import socket
import sys


def is_gevent_patched() -> bool:
    """Return whether gevent has monkey-patched the socket module."""
    return socket.socket.recv_into is not _socket.socket.recv_into


def unpatched_poll() -> select.poll:
    """Return a poll object that gevent has not patched, for non-blocking checks."""
    monkey = sys.modules.get("gevent.monkey")
    poller: select.poll = select.poll() if monkey is None else monkey.get_original("select", "poll")()
    return poller

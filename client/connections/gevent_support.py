"""Support for gevent, which monkey-patches sockets and ``select`` to yield to other greenlets.

gevent sockets block where native sockets return immediately, and they ignore kernel timeouts. gevent's
``select`` has no epoll, and its ``poll`` reports no events with a zero timeout.
"""

from __future__ import annotations

import _socket
import select
import socket
import sys
from typing import Any


def is_gevent_patched() -> bool:
    """Return whether gevent has monkey-patched the socket module."""
    return socket.socket.recv_into is not _socket.socket.recv_into


def unpatched_select(name: str) -> Any:
    """Return the unpatched ``select.poll`` or ``select.epoll``, for non-blocking checks."""
    monkey = sys.modules.get("gevent.monkey")
    return getattr(select, name) if monkey is None else monkey.get_original("select", name)

"""Blocking waits for socket readiness, on every operating system."""

import select
import time
from collections.abc import Mapping
from typing import Final

from pycluster.client.connections.gevent_support import unpatched_poll

HAS_POLL: Final = hasattr(select, "poll")
"""False on Windows and in some macOS builds of Python."""

READABLE: Final[int] = getattr(select, "POLLIN", 1)
WRITABLE: Final[int] = getattr(select, "POLLOUT", 4)

WAIT_MS_MAX: Final = 2**31 - 1
"""The longest timeout that the system calls accept."""


def wait_ready(interests: Mapping[int, int], timeout_ms: int) -> list[tuple[int, int]]:
    """Wait until any socket is ready or has failed, and return the descriptor and events of each such socket.

    Args:
        interests: Maps each socket descriptor to ``READABLE``, ``WRITABLE`` or both.
        timeout_ms: The maximum wait. If it is not positive, the sockets are checked without waiting.
    """
    if not HAS_POLL:
        return _wait_with_selector(interests, min(max(timeout_ms, 0), WAIT_MS_MAX) / 1_000)
    poller = select.poll() if timeout_ms > 0 else unpatched_poll()
    for descriptor, events in interests.items():
        poller.register(descriptor, events)
    return poller.poll(min(timeout_ms, WAIT_MS_MAX) if timeout_ms > 0 else 0)


def _wait_with_selector(interests: Mapping[int, int], timeout_s: float) -> list[tuple[int, int]]:
    # Plain `select` rejects descriptors above 1023, except on Windows. On macOS, the selector uses kqueue.
    from selectors import EVENT_READ, EVENT_WRITE, DefaultSelector

    if not interests:  # Windows rejects a `select` without sockets
        time.sleep(timeout_s)
        return []
    with DefaultSelector() as selector:
        for descriptor, events in interests.items():
            selector.register(
                descriptor, (events & READABLE and EVENT_READ) | (events & WRITABLE and EVENT_WRITE)
            )
        return [
            (key.fd, (events & EVENT_READ and READABLE) | (events & EVENT_WRITE and WRITABLE))
            for key, events in selector.select(timeout_s)
        ]

"""A replica begins to follow a primary on another host only while its own host has a lease.

Users change without a host only while it is out, and it gets no lease again before it has heard of that. So
no data comes to a node whose users may have been revoked. A node that asks nobody for a password has nothing
that could be, and does not wait: a host that starts gets its lease only after some tenths of a second.
"""

from collections.abc import Callable
from pathlib import Path

import trio

from pycluster.files.lease_page import read_page
from pycluster.runtime import clock

NO_LEASE = "this host has yet to hear from the hosts that decide"
LOOK_FIRST_S = 0.01
LOOK_LATER_S = 0.2
USUAL_S = 2.0
"""How long it may take until a host that starts or joins has its lease."""


def has_lease(directory: Path, users_text: Callable[[], bytes]) -> bool:
    """Whether the host of this directory has a lease now, or the node needs none; raises OSError."""
    until_ms, _text = read_page(directory)
    return until_ms is None or clock.boottime_ms() < until_ms or _is_open(users_text())


def _is_open(users_text: bytes) -> bool:
    """Whether there is only the default user, and it needs no password."""
    lines = users_text.splitlines()
    return len(lines) == 1 and {b"on", b"nopass"} <= {*lines[0].split(b" ")}


async def wait_for_lease(is_there: Callable[[], bool], on_late: Callable[[], None]) -> None:
    """Return when the host has a lease, at once if it has one; ``on_late`` is called if that takes long."""
    with trio.move_on_after(USUAL_S):
        await _look(is_there, LOOK_FIRST_S)
        return
    on_late()
    await _look(is_there, LOOK_LATER_S)


async def _look(is_there: Callable[[], bool], interval_s: float) -> None:
    while not is_there():  # noqa: ASYNC110 - a page in shared memory wakes nobody
        await trio.sleep(interval_s)

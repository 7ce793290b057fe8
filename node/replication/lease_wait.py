"""Delays replication from a primary on another host until the local host holds a lease.

Users can change without a host's participation only while that host is fenced, and it regains its lease only
after it has received those changes. So no data reaches a node whose users may have been revoked. A node
without authentication has nothing to revoke and does not wait, which saves the few tenths of a second that a
starting host needs to get its lease.
"""

from collections.abc import Callable
from pathlib import Path

import trio

from pycluster.files.lease_page import read_page
from pycluster.runtime import clock

NO_LEASE = "this host is still waiting for a lease from the voters"
LOOK_FIRST_S = 0.01
LOOK_LATER_S = 0.2
USUAL_S = 2.0
"""How long a starting or joining host normally needs at most to get its lease."""


def has_lease(directory: Path, users_text: Callable[[], bytes]) -> bool:
    """Return whether the host in `directory` holds a lease, or the node does not need one. Raises
    `OSError`.
    """
    until_ms, _text = read_page(directory)
    return until_ms is None or clock.boottime_ms() < until_ms or _is_open(users_text())


def _is_open(users_text: bytes) -> bool:
    """Return whether the default user is the only user and needs no password."""
    lines = users_text.splitlines()
    return len(lines) == 1 and {b"on", b"nopass"} <= {*lines[0].split(b" ")}


async def wait_for_lease(is_there: Callable[[], bool], on_late: Callable[[], None]) -> None:
    """Wait until the host holds a lease. Calls ``on_late`` if that takes unusually long."""
    with trio.move_on_after(USUAL_S):
        await _look(is_there, LOOK_FIRST_S)
        return
    on_late()
    await _look(is_there, LOOK_LATER_S)


async def _look(is_there: Callable[[], bool], interval_s: float) -> None:
    while not is_there():  # noqa: ASYNC110 - shared memory has no change notification
        await trio.sleep(interval_s)

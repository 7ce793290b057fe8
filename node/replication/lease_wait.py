"""Delays replication from a primary on another host until the local host holds a lease.

Users can change without a host's participation only while that host is fenced, and the host regains its lease
only after receiving those changes. So no data reaches a node whose users may have been revoked. A node
without authentication has nothing to revoke and does not wait, which saves the few tenths of a second that a
starting host needs to get its lease.
"""

from collections.abc import Callable
from pathlib import Path

import trio

from pycluster.runtime import clock
from pycluster.shared_state.lease_page import read_page

NO_LEASE_MESSAGE = "this host is still waiting for a lease from the voters"
FAST_POLL_INTERVAL_S = 0.01
SLOW_POLL_INTERVAL_S = 0.2
EXPECTED_WAIT_S = 2.0
"""The longest time that a starting or joining host normally needs to get its lease."""


def has_lease(directory: Path, users_text: Callable[[], bytes]) -> bool:
    """Return whether the host in `directory` holds a lease, or the node does not need one. Raises
    `OSError`.
    """
    until_ms, _text = read_page(directory)
    return until_ms is None or clock.boottime_ms() < until_ms or _is_auth_disabled(users_text())


def _is_auth_disabled(users_text: bytes) -> bool:
    """Return whether the default user is the only user and needs no password."""
    lines = users_text.splitlines()
    return len(lines) == 1 and {b"on", b"nopass"} <= {*lines[0].split(b" ")}


async def wait_for_lease(holds_lease: Callable[[], bool], on_late: Callable[[], None]) -> None:
    """Wait until the host holds a lease. Calls ``on_late`` if that takes unusually long."""
    with trio.move_on_after(EXPECTED_WAIT_S):
        await _poll_until(holds_lease, FAST_POLL_INTERVAL_S)
        return
    on_late()
    await _poll_until(holds_lease, SLOW_POLL_INTERVAL_S)


async def _poll_until(holds_lease: Callable[[], bool], interval_s: float) -> None:
    while not holds_lease():  # noqa: ASYNC110 - shared memory has no change notification
        await trio.sleep(interval_s)

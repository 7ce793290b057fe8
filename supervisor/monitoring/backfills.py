"""Waits for nodes to build their search indexes and complete their AOF, on behalf of planned steps."""

import time
from collections.abc import Callable, Sequence
from math import inf

from pycluster.cluster.messages.backfills import NodeBackfill
from pycluster.cluster.messages.local import BusStatus, BusStatusRequest
from pycluster.cluster.messages.readiness import Obstacle
from pycluster.cluster.view import NodeId
from pycluster.runtime.polling import poll
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.monitoring.connections.bus_watchdog import try_query_bus
from pycluster.supervisor.wording import join_truncated

BUS_TIMEOUT_S = 5.0
POLL_INTERVAL_S = 0.2
NOTIFY_INTERVAL_S = 2.0
AOF_TIMEOUT_S = 600

Selector = Callable[[NodeBackfill], bool]


def query_backfills(directory: ClusterDirectory, selects: Selector) -> list[NodeBackfill]:
    """Return the selected backfills of all hosts. Blocks."""
    return [*filter(selects, status.backfills)] if (status := query_status(directory)) else []


def query_status(directory: ClusterDirectory) -> BusStatus | None:
    """Return None if the bus does not reply. The coordinator still checks each switchover then. Blocks."""
    request = BusStatusRequest(with_nodes=False)
    return try_query_bus(directory.bus_socket, request, BusStatus, timeout_s=BUS_TIMEOUT_S)


def wait_for_backfills(directory: ClusterDirectory, selects: Selector, notify: Callable[[str], None]) -> None:
    """Block until the selected backfills have ended, however long they take. Raises like `check_progress`."""
    notes = ProgressNotes(notify)
    while backfills := query_backfills(directory, selects):
        check_progress(backfills)
        notes.show(backfills)
        time.sleep(POLL_INTERVAL_S)


def wait_for_aof(directory: ClusterDirectory, node_id: NodeId, name: str) -> None:
    """Block until no incomplete AOF prevents a replica's promotion. Raises `StartError` on a timeout."""
    for _ in poll(AOF_TIMEOUT_S, POLL_INTERVAL_S):
        unready = status.unready if (status := query_status(directory)) else ()
        if not any(
            (each.node_id, each.obstacle) == (node_id, Obstacle.INCOMPLETE_AOF.value) for each in unready
        ):
            return
    raise StartError(describe_slow_aof(name))


def describe_slow_aof(name: str) -> str:
    """Return the error for a replica whose AOF is still incomplete after `AOF_TIMEOUT_S`."""
    return f"the replica {name} has not completed its AOF in {AOF_TIMEOUT_S} s; check its disk, and try again"


def check_progress(backfills: Sequence[NodeBackfill]) -> None:
    """Raise `StartError` if all of these backfills have stalled."""
    if all(each.backfill.is_stalled for each in backfills):
        raise StartError(
            f"{join_truncated([*map(str, backfills)])}; raise maxmemory or delete keys, and try again"
        )


class ProgressNotes:
    """Passes the progress of backfills to `notify` when it has changed, at most every `NOTIFY_INTERVAL_S`."""

    def __init__(self, notify: Callable[[str], None]) -> None:
        self._notify = notify
        self._last_note, self._next_s = "", -inf

    def show(self, backfills: Sequence[NodeBackfill]) -> None:
        """Report the current progress if a report is due."""
        note = f"waiting while {join_truncated([*map(str, backfills)])}" if backfills else self._last_note
        if note != self._last_note and time.monotonic() >= self._next_s:
            self._last_note, self._next_s = note, time.monotonic() + NOTIFY_INTERVAL_S
            self._notify(note)

"""Describes a cluster's problems in sentences for the console; no I/O."""

from collections.abc import Iterator

from pycluster.cluster.slots import SLOT_COUNT
from pycluster.supervisor.report.report import CUT_OFF, REMOVED
from pycluster.supervisor.stats.overview import DOWN, LOADING, OK, SILENT, SYNCING, NodeRow, Overview

_STATE_DESCRIPTIONS = {
    DOWN: "is down",
    CUT_OFF: "is on a host without a lease",
    REMOVED: "is on a removed host",
    SILENT: "is not responding",
    LOADING: "is loading its data from disk",
    SYNCING: "is disconnected from its primary or is receiving a full sync",
}


def describe_problems(summary: Overview) -> Iterator[str]:
    """Yield each problem, most severe first: problems that affect clients now, then latent problems."""
    if summary.outage:
        yield summary.outage
    yield from summary.waits
    yield from (row.problem for row in summary.proxies if row.problem)
    owned = sum(row.slots for row in summary.rows if row.role == "primary")
    has_slots = any(not row.plain_port for row in summary.rows)
    if summary.bus_answers and has_slots and owned < SLOT_COUNT:
        yield f"{SLOT_COUNT - owned} slots have no owner"
    yield from summary.replication_stalls
    yield from summary.index_faults
    yield from (_describe_node(row) for row in sorted(summary.rows, key=_is_replica) if row.state != OK)
    yield from summary.host_problems


def _describe_node(row: NodeRow) -> str:
    state = _STATE_DESCRIPTIONS.get(row.state)
    return f"{row.name} {state or row.problem}" + (f" ({row.problem})" if state and row.problem else "")


def _is_replica(row: NodeRow) -> bool:
    return row.role == "replica"

"""Describes a cluster's problems in sentences for the console; no I/O."""

from collections.abc import Iterator

from pycluster.cluster.slots import SLOT_COUNT
from pycluster.supervisor.figures.overview import DOWN, LOADING, OK, SILENT, SYNCING, NodeRow, Overview

_STATES = {
    DOWN: "is down",
    SILENT: "does not answer",
    LOADING: "is reading its files",
    SYNCING: "is not connected with its primary, or is being sent its data",
}


def troubles(seen: Overview, *, has_supervisor: bool) -> Iterator[str]:
    """Yield each problem, most severe first: those that affect clients now, then latent ones."""
    yield from seen.waits
    owned = sum(row.slots for row in seen.rows if row.role == "primary")
    has_slots = any(not row.plain_port for row in seen.rows)
    if seen.bus_answers and has_slots and owned < SLOT_COUNT:
        yield f"{SLOT_COUNT - owned} slots have no owner"
    yield from seen.replication_stalls
    yield from (_of_node(row) for row in sorted(seen.rows, key=_is_replica) if row.state != OK)
    if not seen.bus_answers:
        yield "the bus of this host does not answer: who leads what is not known, and nobody takes over"
    if not has_supervisor:
        yield "there is no supervisor: what ends here is not started again until the next `pycluster up`"


def _of_node(row: NodeRow) -> str:
    state = _STATES.get(row.state)
    return f"{row.name} {state or row.problem}" + (f" ({row.problem})" if state and row.problem else "")


def _is_replica(row: NodeRow) -> bool:
    return row.role == "replica"

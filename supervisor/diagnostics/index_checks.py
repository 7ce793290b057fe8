"""Finds nodes whose search indexes are incomplete, for `doctor`. No I/O."""

from collections.abc import Iterator

from pycluster.supervisor.diagnostics.context import CheckContext
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import Remedy


def check_indexes(cluster: CheckContext) -> Iterator[Finding]:
    """Report the backfills of all hosts. The normal backfill of a new index is only a note."""
    for each in cluster.bus.backfills if cluster.bus else ():
        action = (
            "raise maxmemory or delete keys" if each.backfill.is_stalled else "wait until it has finished"
        )
        yield Finding(
            kind="search-index",
            where=cluster.node_name_by_id(each.node_id),
            problem=str(each.backfill),
            remedy=Remedy(action),
            is_note=not each.is_fault,
        )

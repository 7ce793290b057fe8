"""Replication positions: the only measure by which replicas and data files are compared.

File times, key counts and link state prove nothing. For example, an empty dataset at a later position is
newer than a full one at an earlier position.
"""

from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from pycluster.cluster.charter.charter import Incarnation
    from pycluster.cluster.messages.runs import IncarnationReport

COUNTS_WITHIN_MS = 1_000
"""A replica is up to date if it has everything that the primary had this long ago. The engine uses the same
value.
"""


@attrs.frozen(kw_only=True)
class ReplicationPosition:
    """A position in a shard's replication history.

    Attributes:
        version: The latest shard entry version in which this data matched the primary's. It is 0 if unknown,
            because earlier releases do not record it.
        history: The replication id that `offset` refers to. Each primary starts a new one.
        offset: The number of bytes of the replication stream that the data includes.
    """

    version: int
    history: str
    offset: int

    def has_more_than(self, other: "ReplicationPosition") -> bool:
        """Whether this position is ahead of `other`, so that continuing from it loses fewer writes."""
        if self.history == other.history:
            return self.offset > other.offset
        # One primary's stream ends where the next one's begins, so no entry version belongs to both.
        return (self.version, self.offset) > (other.version, other.offset)


def counts(
    replica: "IncarnationReport | None",
    leader: "Incarnation | None",
    primary_report: "IncarnationReport | None",
) -> bool:
    """Whether a replica is up to date: it replicates from the current primary, which confirms that it keeps
    up.

    Args:
        replica: The report on the replica's current incarnation, or None if there is none.
        leader: The shard's primary incarnation. If None, no replica is up to date.
        primary_report: The report on the primary. If None, its host is unreachable, and a connected replication link
            is accepted as sufficient.
    """
    if replica is None or leader is None or not replica.is_connected or replica.data is None:
        return False
    if replica.data.follows != leader.run_id:
        return False
    said = (
        primary_report.data if primary_report is not None and primary_report.incarnation == leader else None
    )
    return said is None or said.counting is None or replica.incarnation.run_id in said.counting

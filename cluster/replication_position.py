"""Replication positions: the only measure by which replicas and data files are compared.

File times, key counts and link state prove nothing. For example, an empty dataset at a later position is
newer than a full dataset at an earlier position.
"""

from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import Incarnation
    from pycluster.cluster.messages.incarnations import IncarnationReport

MAX_REPLICA_LAG_MS = 1_000
"""A replica is up to date if it has everything that the primary had this long ago. The engine uses the same
value.
"""


@attrs.frozen(kw_only=True)
class ReplicationPosition:
    """A position in a shard's replication history.

    Attributes:
        version: The latest shard entry version in which this data matched the primary's. It is 0 if unknown,
            because earlier releases do not record it.
        replication_id: The replication id that `offset` refers to. Each primary starts a new replication id.
        offset: The number of bytes of the replication stream that the data includes.
    """

    version: int
    replication_id: str
    offset: int

    def is_ahead_of(self, other: "ReplicationPosition") -> bool:
        """Whether this position is ahead of `other`, so that continuing from it loses fewer writes."""
        if self.replication_id == other.replication_id:
            return self.offset > other.offset
        # One primary's stream ends where the next primary's stream begins, so no entry version belongs to
        # both streams.
        return (self.version, self.offset) > (other.version, other.offset)


def is_up_to_date(
    replica: "IncarnationReport | None",
    primary: "Incarnation | None",
    primary_report: "IncarnationReport | None",
) -> bool:
    """Whether a replica is up to date: it replicates from the current primary, and that primary confirms that
    the replica keeps up.

    Args:
        replica: The report on the replica's current incarnation, or None if there is none.
        primary: The shard's primary incarnation. If None, no replica is up to date.
        primary_report: The report on the primary. Without its replication state, the lag is unknown and no
            replica is up to date.
    """
    if replica is None or not replica.is_connected or replica.data is None:
        return False
    if primary_report is None or primary_report.incarnation != primary or primary_report.data is None:
        return False
    if replica.data.upstream_run_id != primary_report.incarnation.run_id:
        return False
    confirmed = primary_report.data.up_to_date_replicas
    # The first releases do not measure lag, so their replicas could otherwise never join the in-sync set. A
    # failover does not rely on this answer.
    return confirmed is None or replica.incarnation.run_id in confirmed

"""Replication positions: the only measure by which replicas and data files are compared.

File times, key counts and link state prove nothing. For example, an empty dataset at a later position is
newer than a full dataset at an earlier position.
"""

import attrs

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

    def is_ahead_of(self, other: ReplicationPosition) -> bool:
        """Whether this position is ahead of `other`, so that continuing from it loses fewer writes."""
        if self.replication_id == other.replication_id:
            return self.offset > other.offset
        # One primary's stream ends where the next primary's stream begins, so no entry version belongs to
        # both streams.
        return (self.version, self.offset) > (other.version, other.offset)

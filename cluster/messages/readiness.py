"""The reasons why an in-sync replica is not ready to be promoted."""

import enum

import attrs

from pycluster.cluster.view import NodeId, is_hex_id


class Obstacle(enum.Enum):
    """The obstacles, with the most transient first. Nodes compare the values, so they must stay stable."""

    INDEXING = "the replica is still building its search indexes"
    INCOMPLETE_AOF = "the replica is still writing its append-only file"
    OUTDATED_SETTINGS = "the replica has not applied the cluster-wide settings that its primary has"
    INDEXING_STALLED = (
        "the replica has stopped building its search indexes, probably because its memory is full"
    )
    REFUSES_WRITES = "the replica would refuse writes"


@attrs.frozen(kw_only=True)
class UnreadyReplica:
    """A replica that is not ready, as a bus reports it.

    Attributes:
        name: The node's display name.
        obstacle: The value of an `Obstacle`, possibly that of a later release.
        awaited_by: Its primary, unless that can switch over to another in-sync replica.
    """

    node_id: NodeId = attrs.field(validator=is_hex_id)
    name: str
    obstacle: str
    awaited_by: NodeId | None = None

"""The supervisor's requests to the bus to add, move or remove nodes, and to remove hosts."""

import attrs
from attrs.validators import instance_of

from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.map.lost_hosts import AbandonNodes
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.plan import PlannedNode
from pycluster.cluster.view import NodeId, ShardId, is_counter, is_hex_id
from pycluster.cluster.wire import LATER


@message_class
@attrs.frozen(kw_only=True)
class AddNodesRequest:
    """Requests that these nodes be added to the cluster. Existing members are left unchanged."""

    wire_name = "AdmitNodes"

    nodes: tuple[PlannedNode, ...]


@message_class
@attrs.frozen(kw_only=True)
class RemoveNodesRequest:
    """Requests that these nodes be removed. Nodes that are no longer members are skipped.

    A primary is removed together with its entire shard. The shard must have no slots, and must not serve a
    plain port unless `drops_data` is set.
    """

    wire_name = "ReleaseNodes"

    nodes: tuple[NodeId, ...]
    drops_data: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class MoveReplica:
    """Requests that a replica be moved to another shard. If the replica's host is down, the replica moves
    when the host returns.
    """

    wire_name = "MoveReplica"

    node_id: NodeId = attrs.field(validator=is_hex_id)
    shard_id: ShardId = attrs.field(validator=is_hex_id)


@message_class
@attrs.frozen(kw_only=True)
class RemoveHostRequest:
    """Requests that a permanently lost host and its nodes be removed.

    The request fails if a shard needs the host, unless `abandon` gives up that shard's lost nodes.
    """

    wire_name = "ReleaseHost"

    host_id: HostId = attrs.field(validator=is_hex_id)
    abandon: AbandonNodes | None = attrs.field(default=None, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class MembershipReply:
    """The reply to every membership request. `problem` is empty on success.

    `version` is the coordinator's cluster map version at that point; 0 if the request did not reach it.
    """

    wire_name = "MembersChanged"

    problem: str = attrs.field(validator=instance_of(str))
    version: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})


MembershipRequest = AddNodesRequest | RemoveNodesRequest | MoveReplica | RemoveHostRequest

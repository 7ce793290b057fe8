"""Cluster map changes that add or remove nodes, and the shards that are created or removed with them."""

import attrs

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord, ShardRecord
from pycluster.cluster.view import NodeId, ShardId, is_port
from pycluster.cluster.wire import LATER


@attrs.frozen(kw_only=True)
class AddMember:
    """Add a node: as a replica if its shard exists, otherwise as the primary of a new shard without slots.

    Attributes:
        member: The node. A replica joins the in-sync set later, once it has synced.
        plain_port: The plain port of a new shard; 0 for a shard that will serve slots.
    """

    member: MemberRecord
    plain_port: int = attrs.field(default=0, validator=is_port)

    def apply(self, draft: ClusterMap) -> ClusterMap:
        member, shards = self.member, draft.shards
        if member.node_id in draft.members_by_id:
            raise ChangeRejectedError(f"node {member.node_id} is already a member")
        if member.shard_id not in draft.shards_by_id:
            new_shard = ShardRecord(
                shard_id=member.shard_id,
                slots=(),
                config_epoch=draft.version,
                entry_version=draft.version,
                primary_id=member.node_id,
                is_new=True,
                plain_port=self.plain_port,
            )
            shards = (*shards, new_shard)
        try:
            return attrs.evolve(draft, members=(*draft.members, member), shards=shards)
        except ValueError as exc:
            raise ChangeRejectedError(str(exc)) from exc


@attrs.frozen(kw_only=True)
class RemoveMember:
    """Remove a replica that is not in the in-sync set from the cluster."""

    node_id: NodeId

    def apply(self, draft: ClusterMap) -> ClusterMap:
        shard = draft.shard_of(self.node_id)
        if shard is None:
            raise ChangeRejectedError(f"node {self.node_id} is not a member")
        if self.node_id in (shard.primary_id, *(incarnation.node_id for incarnation in shard.in_sync_set)):
            raise ChangeRejectedError(
                f"node {self.node_id} is still the primary or an in-sync replica of shard {shard.shard_id}"
            )
        return attrs.evolve(
            draft,
            members=tuple(each for each in draft.members if each.node_id != self.node_id),
            # Bump the entry version, so that the controller reconciles the shard.
            shards=tuple(
                attrs.evolve(each, entry_version=draft.version) if each is shard else each
                for each in draft.shards
            ),
        )


@attrs.frozen(kw_only=True)
class RemoveShard:
    """Remove a shard that has no slots, together with its nodes.

    Attributes:
        shard_id: The shard to remove.
        drops_data: Remove the shard even if it serves a plain port, which discards its data.
    """

    shard_id: ShardId
    drops_data: bool = attrs.field(default=False, metadata={LATER: True})

    def apply(self, draft: ClusterMap) -> ClusterMap:
        shard = draft.shards_by_id.get(self.shard_id)
        if shard is None:
            raise ChangeRejectedError(f"shard {self.shard_id} does not exist")
        if shard.slots or (shard.plain_port and not self.drops_data):
            raise ChangeRejectedError(f"shard {self.shard_id} still holds {shard.display_name}")
        if len(draft.shards) == 1:
            raise ChangeRejectedError("the last shard cannot be removed")
        return attrs.evolve(
            draft,
            members=tuple(each for each in draft.members if each.shard_id != self.shard_id),
            shards=tuple(each for each in draft.shards if each is not shard),
        )

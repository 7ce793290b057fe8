"""Cluster map changes by which a node creates its own shard or dissolves an empty one."""

import attrs

from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.view import NodeId, ShardId


@attrs.frozen(kw_only=True)
class CreateShard:
    """Make a replica that is not in the in-sync set the primary of a new shard without slots."""

    node_id: NodeId
    shard_id: ShardId

    def apply(self, draft: ClusterMap) -> ClusterMap:
        source = draft.shard_of(self.node_id)
        if source is None or self.shard_id in draft.shards_by_id:
            raise ChangeRejectedError(
                f"node {self.node_id} does not exist, or shard {self.shard_id} already exists"
            )
        if self.node_id in (source.primary_id, *(incarnation.node_id for incarnation in source.in_sync_set)):
            raise ChangeRejectedError(
                f"node {self.node_id} is still the primary or an in-sync replica of shard {source.shard_id}"
            )
        new_shard = ShardRecord(
            shard_id=self.shard_id,
            slots=(),
            config_epoch=draft.version,
            entry_version=draft.version,
            primary_id=self.node_id,
            is_new=True,
        )
        return _with_member_moved(draft, self.node_id, self.shard_id, shards=(*draft.shards, new_shard))


@attrs.frozen(kw_only=True)
class DissolveShard:
    """Dissolve a shard that has no slots and no replicas, and make its primary a replica in another shard."""

    node_id: NodeId
    shard_id: ShardId

    def apply(self, draft: ClusterMap) -> ClusterMap:
        source, target = draft.shard_of(self.node_id), draft.shards_by_id.get(self.shard_id)
        if source is None or target is None or source is target:
            raise ChangeRejectedError(
                f"node {self.node_id} cannot join shard {self.shard_id}: one of them does not exist, or "
                "the node is already in that shard"
            )
        if source.slots or source.plain_port or source.imports or source.open_slots:
            raise ChangeRejectedError(
                f"shard {source.shard_id} still holds {source.display_name}, or is importing slots"
            )
        if len(draft.members_by_shard[source.shard_id]) > 1:
            raise ChangeRejectedError("its replicas would be left without a primary")
        # Nodes compare entry versions, so the destination's entry must be newer than the entry that the node
        # knows.
        shards = tuple(
            attrs.evolve(each, entry_version=draft.version) if each is target else each
            for each in draft.shards
            if each is not source
        )
        return _with_member_moved(draft, self.node_id, self.shard_id, shards=shards)


def _with_member_moved(
    draft: ClusterMap, node_id: NodeId, shard_id: ShardId, *, shards: tuple[ShardRecord, ...]
) -> ClusterMap:
    members = tuple(
        attrs.evolve(each, shard_id=shard_id) if each.node_id == node_id else each for each in draft.members
    )
    return attrs.evolve(draft, members=members, shards=shards)

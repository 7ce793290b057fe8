"""A host's persistent state (its identity, acceptor state and cluster map), and builders for the
initial map.
"""

from collections.abc import Callable, Iterable, Sequence

import attrs
from attrs.validators import instance_of

from pycluster.cluster.consensus.acceptor import AcceptorState
from pycluster.cluster.map.changes import apply_changes
from pycluster.cluster.map.closed_ports import closed_node_ids
from pycluster.cluster.map.cluster_map import (
    ClusterMap,
    HostId,
    HostRecord,
    Incarnation,
    MemberRecord,
    ShardRecord,
)
from pycluster.cluster.map.member_changes import AddMember
from pycluster.cluster.messages.peers import Ballot
from pycluster.cluster.plan import PlanError, PlannedNode
from pycluster.cluster.slots import split_evenly
from pycluster.cluster.view import ClusterView, Role, ShardId, is_counter, is_hex_id
from pycluster.cluster.wire import wire_names

UNKNOWN_RUN_ID = "0" * 40
"""A placeholder run id for an incarnation that predates the recording of run ids."""


@wire_names(acceptor_state="vote", cluster_map="charter")
@attrs.frozen(kw_only=True)
class PersistentState:
    """The state that a host persists: its id, the number of times its bus has started, and its acceptor
    state.

    `cluster_map` is the latest map that is known to be committed, or None if it equals the last accepted map.
    """

    host_id: HostId = attrs.field(validator=is_hex_id)
    incarnation: int = attrs.field(validator=[instance_of(int), is_counter])
    acceptor_state: AcceptorState
    cluster_map: ClusterMap | None = None

    @property
    def committed_map(self) -> ClusterMap:
        """The latest cluster map that is known to be committed."""
        accepted = self.acceptor_state.accepted
        if self.cluster_map is None:
            return accepted
        # With a sole voter, a map is committed as soon as it is persisted. A forced recovery on another host
        # can still supersede it.
        is_sole_voter = accepted.has_quorum({self.host_id})
        return (
            accepted if is_sole_voter and accepted.version >= self.cluster_map.version else self.cluster_map
        )


def initial_state(cluster_map: ClusterMap, host_id: HostId, *, incarnation: int = 0) -> PersistentState:
    """Create the initial persistent state of a host from a cluster map."""
    ballot = Ballot(number=0, host_id=host_id)
    return PersistentState(
        host_id=host_id,
        incarnation=incarnation,
        acceptor_state=AcceptorState(promised=ballot, accepted_ballot=ballot, accepted=cluster_map),
    )


def initial_cluster_map(
    cluster_id: str,
    plan: Sequence[PlannedNode],
    host_id: HostId,
    *,
    new_id: Callable[[], str],
) -> ClusterMap:
    """Create the cluster map of a new single-host cluster, with one shard and one epoch per primary.

    The slots are split evenly among the primaries that have no plain port.

    Args:
        cluster_id: 40 hexadecimal digits.
        plan: The primaries and their replicas, in any order.
        host_id: The host, which is the sole voter.
        new_id: Generates shard ids.

    Raises:
        PlanError: there is no primary, a replica's primary is not in the plan, or an id is duplicated.
    """
    primaries = [planned for planned in plan if planned.replica_of is None]
    if not primaries:
        raise PlanError("a cluster needs a primary")
    with_slots = [primary.node_id for primary in primaries if not primary.plain_port]
    slots = dict(zip(with_slots, split_evenly(len(with_slots)), strict=True))
    shard_ids = {primary.node_id: new_id() for primary in primaries}
    for planned in plan:
        if planned.replica_of is not None and planned.replica_of not in shard_ids:
            raise PlanError(
                f"{planned.name} replicates {planned.replica_of}, which is not a primary in the plan"
            )
    # Give each shard its own config epoch, so that an epoch identifies one primary from the first version on.
    shards = tuple(
        ShardRecord(
            shard_id=shard_ids[primary.node_id],
            slots=() if primary.plain_port else (slots[primary.node_id],),
            config_epoch=epoch,
            entry_version=epoch,
            primary_id=primary.node_id,
            is_new=True,
            plain_port=primary.plain_port,
        )
        for epoch, primary in enumerate(primaries, start=1)
    )
    members = tuple(
        member_record(planned, host_id, shard_ids[planned.replica_of or planned.node_id]) for planned in plan
    )
    return _single_host_map(cluster_id, len(shards), host_id, members, shards)


def member_record(planned: PlannedNode, host_id: HostId, shard_id: ShardId) -> MemberRecord:
    """Create the cluster map record for a planned node."""
    return MemberRecord(
        node_id=planned.node_id,
        host_id=host_id,
        shard_id=shard_id,
        name=planned.name,
        host=planned.host,
        port=planned.port,
        bus_host=planned.bus_host,
        bus_port=planned.bus_port,
    )


def add_member_changes(
    cluster_map: ClusterMap, plan: Iterable[PlannedNode], host_id: HostId, *, new_id: Callable[[], str]
) -> list[AddMember]:
    """Return one `AddMember` change for each planned node that is not a member yet.

    A replica joins the shard of its primary. A primary, or a replica whose primary is unknown, gets a new
    shard. The nodes of a closed port and their replicas are skipped.
    """
    shard_ids = {member.node_id: member.shard_id for member in cluster_map.members}
    changes, closed = [], closed_node_ids(cluster_map)
    for planned in sorted(plan, key=lambda planned: planned.replica_of is not None):
        if planned.node_id not in shard_ids and closed.isdisjoint((planned.node_id, planned.replica_of)):
            shard_ids[planned.node_id] = shard_ids.get(planned.replica_of or "") or new_id()
            member = member_record(planned, host_id, shard_ids[planned.node_id])
            changes.append(AddMember(member=member, plain_port=planned.plain_port))
    return changes


def with_planned_members(
    cluster_map: ClusterMap, plan: Iterable[PlannedNode], host_id: HostId, *, new_id: Callable[[], str]
) -> ClusterMap:
    """Return the next map version with all planned nodes added, or the same map if it already has them.

    Raises:
        PlanError: a node conflicts with the map.
    """
    changes = add_member_changes(cluster_map, plan, host_id, new_id=new_id)
    if not changes:
        return cluster_map
    changed, rejected = apply_changes(cluster_map, changes)
    if rejected:
        raise PlanError(rejected[0][1])
    return changed


def cluster_map_from_view(view: ClusterView, host_id: HostId) -> ClusterMap:
    """Convert a view (the first release's stored format) to a cluster map.

    A view does not record which incarnations held the data, so no primary incarnation is named.
    """
    primaries = [node for node in view.nodes if node.role is Role.PRIMARY]
    shards = tuple(
        ShardRecord(
            shard_id=primary.shard_id,
            slots=primary.slots,
            config_epoch=primary.config_epoch,
            entry_version=max(primary.config_epoch, 1),
            primary_id=primary.node_id,
            in_sync_set=tuple(
                Incarnation(node_id=replica.node_id, run_id=UNKNOWN_RUN_ID)
                for replica in view.replicas_of(primary)
            ),
            plain_port=primary.plain_port,
        )
        for primary in primaries
    )
    members = tuple(
        MemberRecord(
            node_id=node.node_id,
            host_id=host_id,
            shard_id=node.shard_id,
            name=node.name,
            host=node.host,
            port=node.port,
            bus_host=node.bus_host,
            bus_port=node.bus_port,
        )
        for node in view.nodes
    )
    return _single_host_map(view.cluster_id, max(view.current_epoch, 1), host_id, members, shards)


def _single_host_map(
    cluster_id: str,
    version: int,
    host_id: HostId,
    members: tuple[MemberRecord, ...],
    shards: tuple[ShardRecord, ...],
) -> ClusterMap:
    try:
        return ClusterMap(
            cluster_id=cluster_id,
            version=version,
            voters=(host_id,),
            previous_voters=(host_id,),
            hosts=(HostRecord(host_id=host_id),),
            members=members,
            shards=shards,
        )
    except ValueError as exc:
        raise PlanError(str(exc)) from exc

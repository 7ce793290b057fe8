"""Combines the cluster map with node health to build the view that nodes and clients see."""

from collections.abc import Iterator, Mapping

import attrs

from pycluster.cluster.controller.node_health import LocalNodeState
from pycluster.cluster.controller.standbys import is_zone_standby
from pycluster.cluster.last_loss import NO_LOSS
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord, MemberRecord
from pycluster.cluster.messages.local import ShardWait
from pycluster.cluster.messages.peers import NodeGossip
from pycluster.cluster.view import WILDCARD_HOSTS, ClusterView, NodeId, NodeRecord, Role, ShardId

NO_WAIT_REASONS: Mapping[ShardId, str] = frozendict()

RecordCache = dict[NodeId, tuple[tuple[object, ...], NodeRecord]]
"""A cache of the previous view's node records, each stored with the inputs that it was built from."""


def build_view(
    cluster_map: ClusterMap,
    node_states: Mapping[NodeId, LocalNodeState | NodeGossip],
    *,
    version: int,
    waits: Mapping[ShardId, str] = NO_WAIT_REASONS,
    records: RecordCache | None = None,
    host_id: HostId | None = None,
) -> ClusterView:
    """Build the view of a cluster map.

    Args:
        cluster_map: The cluster map, which determines roles and slot ownership.
        node_states: The health of each node, where known.
        version: The view's own version, which also advances when only health changes.
        waits: For each shard that cannot accept writes, what it is waiting for.
        records: The record cache, updated in place. Unchanged records are reused, because most updates affect
            a single node.
        host_id: The host whose nodes receive the view. If a node on another host binds a wildcard address,
            the node is listed under its host's bus address.
    """
    records = {} if records is None else records
    nodes: list[NodeRecord] = []
    for member in cluster_map.members:
        shard, node_state = (
            cluster_map.shards_by_id[member.shard_id],
            node_states.get(member.node_id, _UNKNOWN_NODE_STATE),
        )
        waits_for, host = waits.get(member.shard_id, ""), cluster_map.hosts_by_id[member.host_id]
        is_standby = (
            cluster_map.has_zones
            and node_state.run_id
            in node_states.get(shard.primary_id, _UNKNOWN_NODE_STATE).up_to_date_replicas
            and is_zone_standby(cluster_map, member)
        )
        inputs = (
            member,
            host,
            shard,
            node_state.health,
            node_state.link,
            node_state.run_id,
            node_state.changed_unix_ms,
            node_state.announced,
            node_state.is_empty,
            waits_for,
            is_standby,
        )
        cached = records.get(member.node_id)
        if cached is None or cached[0] != inputs:
            addressed = _with_address(member, host, is_local=member.host_id == host_id)
            records[member.node_id] = cached = (
                inputs,
                _build_node_record(
                    addressed, cluster_map, node_state, waits_for, zone=host.zone, is_standby=is_standby
                ),
            )
        nodes.append(cached[1])
    if len(records) > len(nodes):
        for node_id in records.keys() - cluster_map.members_by_id.keys():
            del records[node_id]
    return ClusterView(
        cluster_id=cluster_map.cluster_id,
        version=version,
        current_epoch=cluster_map.version,
        nodes=tuple(nodes),
    )


def unavailable_shards(cluster_map: ClusterMap, waits: Mapping[ShardId, str]) -> Iterator[ShardWait]:
    """Yield the shards that cannot accept writes, except those with neither slots nor a plain port."""
    for shard_id, waits_for in waits.items():
        shard = cluster_map.shards_by_id[shard_id]
        if shard.slots or shard.plain_port:
            yield ShardWait(slots=shard.slots, waits_for=waits_for, plain_port=shard.plain_port)


_UNKNOWN_NODE_STATE = LocalNodeState(node_id="")
"""A placeholder for a node that no host has reported yet."""


def _with_address(member: MemberRecord, host: HostRecord, *, is_local: bool) -> MemberRecord:
    """Return `member` with its host's bus address filled in. The host of a single-host cluster has no bus
    address.
    """
    if not host.bus_port:
        return member
    addressed = attrs.evolve(member, bus_host=host.bus_host, bus_port=host.bus_port)
    return (
        attrs.evolve(addressed, host=host.bus_host)
        if member.host in WILDCARD_HOSTS and not is_local
        else addressed
    )


def _build_node_record(
    member: MemberRecord,
    cluster_map: ClusterMap,
    node_state: LocalNodeState | NodeGossip,
    waits_for: str,
    *,
    zone: str,
    is_standby: bool,
) -> NodeRecord:
    shard = cluster_map.shards_by_id[member.shard_id]
    is_primary = member.node_id == shard.primary_id
    return NodeRecord(
        node_id=member.node_id,
        shard_id=member.shard_id,
        name=member.name,
        host=member.host,
        port=member.port,
        bus_host=member.bus_host,
        bus_port=member.bus_port,
        role=Role.PRIMARY if is_primary else Role.REPLICA,
        config_epoch=shard.config_epoch if is_primary else 0,
        slots=shard.slots if is_primary else (),
        health=node_state.health,
        link=node_state.link,
        run_id=shard.primary_run_id if is_primary else node_state.run_id,
        changed_unix_ms=node_state.changed_unix_ms,
        announced=node_state.announced,
        entry_version=shard.entry_version,
        waits_for=waits_for if is_primary else "",
        plain_port=shard.plain_port,
        imports=shard.imports if is_primary else (),
        open_slots=shard.open_slots if is_primary else (),
        is_empty=node_state.is_empty and not is_primary,
        zone=zone,
        is_standby=is_standby,
        maxmemory_bytes=member.maxmemory_bytes,
        remote_in_sync=tuple(each.run_id for each in cluster_map.remote_in_sync(shard)),
        consistency=shard.mode.consistency,
        last_loss=shard.last_loss if is_primary else NO_LOSS,
        is_in_sync=any(
            (incarnation.node_id, incarnation.run_id) == (member.node_id, node_state.run_id)
            for incarnation in shard.in_sync_set
        ),
    )

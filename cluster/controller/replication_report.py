"""Describes the replication faults of all shards for `status`, `doctor` and the metrics."""

from collections.abc import Iterator

from pycluster.cluster.controller.replication_health import NodeStates
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.cluster.map.placement_changes import is_placement_pending
from pycluster.cluster.messages.constants import FIREWALL_ADVICE
from pycluster.cluster.messages.local import ReplicationStall
from pycluster.cluster.messages.peers import ReplicationFault
from pycluster.cluster.view import WILDCARD_HOSTS, Health, NodeId, ShardId


def shards_unable_to_ack(
    cluster_map: ClusterMap, node_states: NodeStates, ack_replicas: int = 0
) -> dict[ShardId, str]:
    """Return the shards whose primaries cannot acknowledge writes, each with what it is waiting for.

    A primary reports its fault only after a grace period. A shard with fewer than `ack_replicas` replicas
    cannot recover within that period, so it is included at once.
    """
    incomplete = [
        (shard, ReplicationFault(stalled=(), blocks_writes=True))
        for shard in cluster_map.shards
        if (shard.slots or shard.plain_port)
        and len(_replica_ids(shard, cluster_map)) < shard.ack_replicas(ack_replicas)
    ]
    return {
        shard.shard_id: (
            "replicas to acknowledge writes (NOACK): "
            f"{_describe_cause(shard, fault, cluster_map, node_states)}"
        )
        for shard, fault in (*incomplete, *_replication_faults(cluster_map, node_states))
        if fault.blocks_writes
    }


def replication_stalls(cluster_map: ClusterMap, node_states: NodeStates) -> Iterator[ReplicationStall]:
    """Yield the shards that accept writes although replication to some of their running replicas has
    stalled.
    """
    for shard, fault in _replication_faults(cluster_map, node_states):
        if not fault.blocks_writes:
            problem = _describe_cause(shard, fault, cluster_map, node_states)
            yield ReplicationStall(slots=shard.slots, plain_port=shard.plain_port, problem=problem)


def _replication_faults(
    cluster_map: ClusterMap, node_states: NodeStates
) -> Iterator[tuple[ShardRecord, ReplicationFault]]:
    for shard in cluster_map.shards:
        node_state = node_states.get(shard.primary_id)
        # Gossip about a former primary may still be in transit.
        if (
            node_state is None
            or node_state.run_id != shard.primary_run_id
            or node_state.health is not Health.ONLINE
        ):
            continue
        if node_state.replication_fault is not None and (shard.slots or shard.plain_port):
            yield shard, node_state.replication_fault


def _describe_cause(
    shard: ShardRecord, fault: ReplicationFault, cluster_map: ClusterMap, node_states: NodeStates
) -> str:
    """Describe the cause of a fault and, after a semicolon, its remedy."""
    primary = _address(shard.primary_id, cluster_map)
    replicas = _replica_ids(shard, cluster_map)
    if stalled := [_address(each, cluster_map) for each in replicas if each in fault.stalled]:
        return (
            f"replication from {primary} to {', '.join(stalled)} is blocked or lagging"
            f"{FIREWALL_ADVICE} {primary}"
        )
    online = {
        each: node_states[each]
        for each in replicas
        if each in node_states and node_states[each].health is Health.ONLINE
    }
    if loading := [
        _address(each, cluster_map) for each, node_state in online.items() if node_state.is_loading
    ]:
        return f"writes resume when the data is loaded on {', '.join(loading)}"
    if down := [_address(each, cluster_map) for each in replicas if each not in online]:
        return f"too few replicas of {primary} are running; start {', '.join(down)}"
    if not cluster_map.placement.is_auto:
        remedy = f"join another host, or run `add-node --replica-of {primary}`"
    elif is_placement_pending(cluster_map):
        remedy = "let the placement finish, which `status` shows"
    else:
        remedy = "join another host, or raise the memory limits and run `rebalance`"
    return f"{primary} has too few in-sync replicas; {remedy}"


def _replica_ids(shard: ShardRecord, cluster_map: ClusterMap) -> list[NodeId]:
    return [
        each.node_id
        for each in cluster_map.members_by_shard[shard.shard_id]
        if each.node_id != shard.primary_id and each.host_id not in cluster_map.lost_hosts
    ]


def _address(node_id: NodeId, cluster_map: ClusterMap) -> str:
    member = cluster_map.members_by_id[node_id]
    host = cluster_map.hosts_by_id[member.host_id].bus_host if member.host in WILDCARD_HOSTS else member.host
    return f"{host}:{member.port}" if host else member.name

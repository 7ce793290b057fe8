"""Checks, starts and follows the drain of hosts."""

from collections.abc import Callable, Collection

import attrs

from pycluster.bus.peers.handshake import PeerIdentity
from pycluster.bus.requests.forwarding import RequestOrigin
from pycluster.cli.slots.auto_placement import follow_plan
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.voters import ZONES_MIN, desired_voter_count
from pycluster.cluster.placement.assessment import lost_redundancy
from pycluster.cluster.placement.messages import DrainHosts, PlacementState
from pycluster.cluster.placement.preview import Preview, preview_plan, with_shared_port_replicas
from pycluster.runtime import clock
from pycluster.supervisor.changes.joining import JoinTarget, discover_cluster, query_remote_bus
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.monitoring.connections.placement_requests import PlacementClient, PlacementRequest


def preview_drain(
    state: PlacementState, host_ids: Collection[HostId], *, is_forced: bool, shares_cache: bool = False
) -> Preview:
    """Return the plan that drains these hosts. `shares_cache` means that all hosts use `--cache`.

    Raises:
        InputError: the data does not fit on the other hosts or, unless `is_forced`, would be less protected
            or could not be balanced there.
    """
    layout = state.layout.with_leaving_hosts(host_ids)
    if not any(shard.staying_nodes for shard in layout.shards):
        raise InputError("no other host has nodes")
    preview = preview_plan(layout)
    if any(node.is_leaving for shard in preview.result.shards if shard.holds_data for node in shard.nodes):
        raise InputError(
            f"the data does not fit on the other hosts, so nothing was moved: {preview.obstacle}"
        )
    if not is_forced and (weaker := lost_redundancy(state.layout, preview.result)):
        raise InputError(f"{weaker}; join another host first, or pass --force")
    if not is_forced and preview.obstacle:
        raise InputError(f"nothing was moved, because {balance_warning(preview)}; --force drains anyway")
    if shares_cache and not is_forced:
        limits_bytes = {member.node_id: member.maxmemory_bytes for member in state.cluster_map.members}
        smaller = with_shared_port_replicas(attrs.evolve(layout, refused=()), limits_bytes)
        if smaller is None or preview_plan(smaller).obstacle:
            raise InputError(
                "nothing was moved, because a port needs a new replica, and the data would not fit in the "
                "smaller shares of --cache; raise --cache on the other hosts, or pass --force"
            )
    return preview


def balance_warning(preview: Preview) -> str:
    """Describe the obstacle that a plan meets after it has drained its hosts."""
    return f"the plan would stop after the drain: {preview.obstacle}"


def quorum_warning(cluster_map: ClusterMap, host_ids: Collection[HostId]) -> str:
    """Describe the loss that the quorum would no longer survive without these hosts; empty if none."""
    others_draining = cluster_map.draining_hosts.difference(host_ids)
    before = [host for host in cluster_map.hosts if host.host_id not in others_draining]
    after = [host for host in before if host.host_id not in host_ids]
    if len({host.zone for host in after}) < ZONES_MIN <= len({host.zone for host in before}):
        return (
            "warning: fewer than three zones remain, so the loss of a zone can stop all writes; "
            "run a `witness` in a third zone"
        )
    if desired_voter_count(len(after)) == 1 < desired_voter_count(len(before)):
        return (
            "warning: only one voter remains, so the loss of its host stops all writes; "
            "run a `witness` on a third machine"
        )
    return ""


def drain_hosts(
    client: PlacementClient, host_ids: Collection[HostId], known_map: Callable[[], ClusterMap] | None = None
) -> None:
    """Drain hosts, and wait until they have left the cluster.

    `known_map` returns this host's own map, which is needed if this host leaves and loses the coordinator.

    Raises:
        SupervisorError: the drain was refused or cancelled, or is stuck.
    """

    def is_done(state: PlacementState | None) -> bool:
        if state is not None:
            remaining = state.cluster_map.hosts_by_id.keys() & host_ids
            if remaining - state.cluster_map.draining_hosts:
                raise SupervisorError("the drain was cancelled")
            return not remaining
        return known_map is not None and known_map().hosts_by_id.keys().isdisjoint(host_ids)

    client.change(DrainHosts(host_ids=tuple(host_ids)))
    follow_plan(client, is_done)


def remote_client(target: JoinTarget) -> PlacementClient:
    """Return a client that authenticates with the cluster's secret, and finds the coordinator through
    `target`, which must not be a host that is being removed.

    This works on a machine that is not a host of the cluster, such as in a Kubernetes Job.
    """
    stranger = PeerIdentity(host_id=clock.new_node_id())

    def send(request: PlacementRequest) -> object:
        nonlocal target
        target, info, _secrets, _address = discover_cluster(target, stranger)
        peer = target.for_coordinator(info)
        identity = attrs.evolve(stranger, cluster_id=info.cluster_map.cluster_id)
        return query_remote_bus(peer, identity, request, object, preamble=RequestOrigin())[0]

    return PlacementClient(send)

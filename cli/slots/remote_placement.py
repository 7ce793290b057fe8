"""Reaches the coordinator from a machine that is not a host of the cluster, such as a Kubernetes Job."""

import attrs

from pycluster.bus.peers.handshake import PeerIdentity
from pycluster.bus.requests.forwarding import RequestOrigin
from pycluster.cluster.messages.join import ClusterInfoReply, ClusterInfoRequest
from pycluster.runtime import clock
from pycluster.supervisor.changes.joining import JoinTarget, query_remote_bus
from pycluster.supervisor.monitoring.connections.placement_requests import PlacementClient, PlacementRequest


def remote_client(target: JoinTarget) -> PlacementClient:
    """Return a client that authenticates with the cluster's secret, and finds the coordinator through
    `target`, which must not be a host that is being removed.
    """
    stranger = PeerIdentity(host_id=clock.new_node_id(), reads_hidden=True)

    def send(request: PlacementRequest) -> object:
        info, _secrets, _address = query_remote_bus(target, stranger, ClusterInfoRequest(), ClusterInfoReply)
        record = info.cluster_map.hosts_by_id.get(info.coordinator)
        peer = (
            attrs.evolve(target, host=record.bus_host, port=record.bus_port)
            if record and record.bus_port
            else target
        )
        identity = attrs.evolve(stranger, cluster_id=info.cluster_map.cluster_id)
        return query_remote_bus(peer, identity, request, object, preamble=RequestOrigin())[0]

    return PlacementClient(send)

"""Checks which nodes accept TCP connections from this host."""

from collections.abc import Iterable
from contextlib import suppress

import trio

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, MemberRecord
from pycluster.cluster.messages.host_requests import ReachabilityReply, ReachabilityRequest
from pycluster.cluster.view import ClusterView, Health, NodeId

QUICK_PROBE_TIMEOUT_S = 1.0
ATTEMPTS_MAX = 8
"""The overlapping connection attempts per node. TCP alone retransmits a lost SYN only after a second."""


async def handle_reachability(
    request: ReachabilityRequest, cluster_map: ClusterMap, view: ClusterView
) -> ReachabilityReply:
    """Report the requested nodes that this host reaches. A local node counts while it is online."""
    online = {each.node_id for each in view.nodes if each.health is Health.ONLINE}
    online.intersection_update(request.node_ids)
    members = [each for each in cluster_map.members if each.node_id in online]
    unreachable = await find_unreachable(members, request.host_id, QUICK_PROBE_TIMEOUT_S)
    return ReachabilityReply(node_ids=tuple({each.node_id for each in members} - unreachable))


async def find_unreachable(members: Iterable[MemberRecord], own_id: HostId, timeout_s: float) -> set[NodeId]:
    """Return the ids of the `members` on other hosts that accept no connection within `timeout_s`."""
    unreachable = {each.node_id: each for each in members if each.host_id != own_id}

    async def connect(member: MemberRecord, probes: trio.CancelScope) -> None:
        # After any error, the node remains in the result.
        with suppress(OSError):
            async with await trio.open_tcp_stream(member.host, member.port):
                unreachable.pop(member.node_id, None)
                if not unreachable:
                    probes.cancel()

    async with trio.open_nursery() as tasks:
        for _ in range(ATTEMPTS_MAX if unreachable else 0):
            for member in unreachable.values():
                tasks.start_soon(connect, member, tasks.cancel_scope)
            await trio.sleep(timeout_s / ATTEMPTS_MAX)
        tasks.cancel_scope.cancel()
    return set(unreachable)

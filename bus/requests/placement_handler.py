"""Validates the requests of automatic placement, and directs the supervisor to start or remove replicas."""

import trio

from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.host import Host
from pycluster.cluster.map.placement_changes import current_goals
from pycluster.cluster.messages.local import encode
from pycluster.cluster.placement.messages import (
    AwaitPortReplica,
    ChangePlacement,
    RemoveSurplusReplica,
    StartPortReplica,
)
from pycluster.runtime import clock
from pycluster.runtime.frames import FrameStream


def placement_problem(host: Host, request: ChangePlacement) -> str:
    """Return why the coordinator refuses a change of the placement, or an empty string."""
    if request.replicas is None:
        return ""
    if request.replicas < host.ack_replicas:
        return f"writes must be acknowledged by {host.ack_replicas} of the replicas; raise --replicas"
    return ""


async def send_port_replica(runner: HostRunner, frames: FrameStream, request: AwaitPortReplica) -> None:
    """Reply once the plan adds or removes a port's replica on this host. Return when the peer disconnects."""

    def directives() -> list[object]:
        found: list[object] = [StartPortReplica(plain_port=port) for port in _wanted_ports(runner.host)]
        if request.removes_surplus and _may_have_surplus(runner.host):
            found.append(RemoveSurplusReplica())
        return found

    async def reply() -> None:
        while not (pending := directives()):
            await runner.wait_until(lambda: bool(directives()))
        # Choose at random, so that one refused port does not block the other ports.
        await frames.send(encode(clock.new_rng().choice(pending)))

    async with trio.open_nursery() as tasks:
        tasks.start_soon(reply)
        await frames.receive()
        tasks.cancel_scope.cancel()


def _wanted_ports(host: Host) -> list[int]:
    goals = host.cluster_map.placement.goals
    ports = [
        each.plain_port for each in (goals.port_replicas if goals else ()) if each.host_id == host.host_id
    ]
    return ports if ports and current_goals(host.cluster_map) else []


def _may_have_surplus(host: Host) -> bool:
    """Whether a plan is running, and this host has several nodes of a port with too many replicas."""
    cluster_map = host.cluster_map
    if cluster_map.placement.goals is None:
        return False
    shards = (cluster_map.members_by_shard[each.shard_id] for each in cluster_map.shards if each.plain_port)
    return any(
        sum(each.host_id == host.host_id for each in members) > 1
        for members in shards
        if len(members) > 1 + cluster_map.placement.replicas
    )

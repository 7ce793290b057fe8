"""Validates the requests of automatic placement, and directs the supervisor to start replicas."""

import trio

from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.host import Host
from pycluster.cluster.map.placement_changes import current_goals
from pycluster.cluster.messages.local import encode
from pycluster.cluster.placement.messages import ChangePlacement, StartPortReplica
from pycluster.runtime import clock
from pycluster.runtime.frames import FrameStream


def placement_problem(host: Host, request: ChangePlacement) -> str:
    """Return why the coordinator refuses a change of the placement, or an empty string."""
    if request.replicas is None:
        return ""
    if request.replicas < host.ack_replicas:
        return f"writes must be acknowledged by {host.ack_replicas} of the replicas; raise --replicas"
    return ""


async def send_port_replica(runner: HostRunner, frames: FrameStream) -> None:
    """Reply once the plan needs a replica of a plain port on this host. Return when the peer disconnects."""

    async def reply() -> None:
        await runner.wait_until(lambda: bool(_wanted_ports(runner.host)))
        # Choose at random, so that one refused port does not block the other ports.
        port = clock.new_rng().choice(_wanted_ports(runner.host))
        await frames.send(encode(StartPortReplica(plain_port=port)))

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

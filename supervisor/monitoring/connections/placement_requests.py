"""Sends the requests of automatic placement to the coordinator."""

from collections.abc import Callable
from functools import partial

import attrs
import trio

from pycluster.cluster.messages.requests import ChangeSlots, RequestDone
from pycluster.cluster.placement.messages import (
    ChangePlacement,
    DrainHosts,
    PlacementQuery,
    PlacementState,
    RefusePortReplica,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.bus_watchdog import BusUnresponsiveError, query_bus

REPLY_TIMEOUT_S = 20.0
"""Longer than the bus needs to report that there is no coordinator."""

PlacementRequest = ChangePlacement | DrainHosts | PlacementQuery | RefusePortReplica


@attrs.frozen
class PlacementClient:
    """A blocking client. `send` returns the first reply to a request. All raise `SupervisorError`."""

    send: Callable[[PlacementRequest], object]

    def change(self, request: ChangePlacement | DrainHosts) -> None:
        """Request a change and wait until it is committed."""
        check_reply(self.send(request))

    def query(self) -> PlacementState:
        """Return the layout and the progress of the plan."""
        if not isinstance(reply := self.send(PlacementQuery()), PlacementState):
            check_reply(reply)
            raise SupervisorError("the coordinator did not report the placement")
        return reply


def local_client(directory: ClusterDirectory, *, timeout_s: float = REPLY_TIMEOUT_S) -> PlacementClient:
    """Return a client that reaches the coordinator through this host's bus."""
    return PlacementClient(lambda request: trio.run(partial(send_to_bus, directory, request, timeout_s)))


async def send_to_bus(
    directory: ClusterDirectory, request: PlacementRequest | ChangeSlots, timeout_s: float = REPLY_TIMEOUT_S
) -> object:
    """Send a request to this host's bus, and return the first reply. Raises `SupervisorError`."""
    try:
        return await query_bus(directory.bus_socket, request, object, timeout_s=timeout_s)
    except BusUnresponsiveError as exc:
        raise SupervisorError(f"the bus is not responding: {exc}") from exc


def check_reply(reply: object) -> None:
    """Raise `SupervisorError` unless `reply` confirms a request."""
    if not isinstance(reply, RequestDone):
        raise SupervisorError("the bus closed the connection")
    if reply.problem:
        raise SupervisorError(reply.problem)

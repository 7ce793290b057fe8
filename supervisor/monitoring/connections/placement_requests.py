"""Sends the requests of automatic placement to the coordinator."""

from collections.abc import Callable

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
from pycluster.supervisor.monitoring.connections.bus_watchdog import (
    request_bus,
)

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
    return PlacementClient(lambda request: trio.run(request_bus, directory, request, object, timeout_s))


async def commit_request(directory: ClusterDirectory, request: PlacementRequest | ChangeSlots) -> None:
    """Send a change to this host's bus, and wait until it is committed. Raises `SupervisorError`."""
    check_reply(await request_bus(directory, request, object, REPLY_TIMEOUT_S))


def check_reply(reply: object) -> None:
    """Raise `SupervisorError` unless `reply` confirms a request."""
    if not isinstance(reply, RequestDone):
        raise SupervisorError("the bus closed the connection")
    if reply.problem:
        raise SupervisorError(reply.problem)

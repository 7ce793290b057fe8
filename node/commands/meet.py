"""``CLUSTER MEET``, which makes the supervisor join this entire host to another cluster."""

from collections.abc import Mapping
from pathlib import Path

from pycluster.node.commands.handling import CommandCall, HandlerTable
from pycluster.node.replies import CommandError, CommandReply, ok_or_raise
from pycluster.runtime.bind import PORT_MAX
from pycluster.runtime.sockets.supervisor_request import RefusedError, request_supervisor

BUS_PORT_OFFSET = 10_000
"""The default offset from a node's client port to its bus port."""


class MeetCommand:
    """Handles ``CLUSTER MEET`` by sending a request to the supervisor's socket in the cluster directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {"CLUSTER MEET": self.meet}

    async def meet(self, call: CommandCall) -> CommandReply:
        """``CLUSTER MEET ip port [cluster-bus-port]``. The reply is sent once this node has joined that
        cluster.
        """
        host, port, *rest = (argument.decode("utf-8", "replace") for argument in call.arguments)
        if len(rest) > 1:
            raise CommandError("ERR wrong number of arguments for 'cluster|meet' command")
        if not port.isdecimal():
            raise CommandError(f"ERR Invalid base port specified: {port}")
        bus_port = rest[0] if rest else str(int(port) + BUS_PORT_OFFSET)
        if not bus_port.isdecimal():
            raise CommandError(f"ERR Invalid bus port specified: {bus_port}")
        if not (0 < int(port) <= PORT_MAX and 0 < int(bus_port) <= PORT_MAX):
            raise CommandError(f"ERR Invalid node address specified: {host}:{port}")
        request = {"t": "Meet", "host": host, "bus_port": int(bus_port)}
        return ok_or_raise(await send_supervisor_request(self._directory, request))


async def send_supervisor_request(directory: Path, request: Mapping[str, object]) -> str:
    """Send a request to the cluster's supervisor. Return an error message, or an empty string on success."""
    try:
        await request_supervisor(directory, request)
    except RefusedError as exc:
        return str(exc)
    return ""

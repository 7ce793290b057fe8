"""Supervises this host's relay, which proxies plain ports whose primaries are on other hosts."""

import contextlib
import signal
import socket
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import trio

import pycluster.node
from pycluster.bus.plain.relay import CONTROL_SOCKET_NAME
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.processes.fork_requests import fork_request
from pycluster.supervisor.processes.forker import Forker
from pycluster.supervisor.processes.helper import HelperManager
from pycluster.supervisor.processes.plain_sockets import PlainSockets

DRAIN_TIMEOUT_S = 6.0
"""An upper bound on the time that a relay needs to drain its clients."""
RELAY_EXECUTABLE = Path(pycluster.node.__path__[0]) / "pycluster-relay"


class RelayManager(HelperManager):
    """Runs the relay if the cluster has both a bus port and a plain port.

    Args:
        directory: The cluster directory.
        forker: Starts the relay.
        sockets: The listening sockets of all plain ports.
    """

    def __init__(self, directory: ClusterDirectory, forker: Forker, sockets: PlainSockets) -> None:
        super().__init__("relay", directory, directory.relay_pid_file, forker)
        self._sockets = sockets

    def _descriptors(self) -> Sequence[int]:
        if not RELAY_EXECUTABLE.exists():
            raise StartError(f"{RELAY_EXECUTABLE} is missing; reinstall pycluster")
        return self._sockets.descriptors()

    async def _terminate(self, identity: ProcessIdentity) -> None:
        """Drain the relay, which delivers the replies to commands that have run, then stop it. New clients
        wait for the next relay.
        """
        identity.send_signal(signal.SIGCONT)
        # A relay that does not receive the request, for example because its queue is full, is stopped anyway.
        with trio.move_on_after(DRAIN_TIMEOUT_S):
            with (
                contextlib.suppress(OSError),
                trio.socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as control,
            ):
                await control.sendto(b"leave\n", str(self._directory.path / CONTROL_SOCKET_NAME))
            await identity.wait_for_exit()
        await super()._terminate(identity)

    def _fork_request(self, config: ClusterConfig) -> dict[str, Any] | None:
        ports = sorted(config.shared_ports) if config.bus_port else []
        if not ports:
            return None
        spec = {"program": str(RELAY_EXECUTABLE), "control": str(self._directory.path / CONTROL_SOCKET_NAME)}
        return fork_request("relay", self._directory.relay_log, self._record_file, {"ports": ports}, spec)

"""Every kind of port at its limit of clients, because of `maxclients` or of the open file limit."""

import resource
import socket
import tempfile
from collections.abc import Callable
from contextlib import ExitStack, suppress

import hiredis
import psutil

from pycluster.chaos.matrix.deployments import Deployment, SingleHost
from pycluster.chaos.matrix.events import processes
from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.load import PROGRESS_TIMEOUT_S
from pycluster.chaos.matrix.ports import CLUSTER_PORTS, MEMCACHED_PORTS, Port
from pycluster.chaos.matrix.processes import PROCESSES, replica_ids
from pycluster.chaos.timeline import RECOVERY_TIMEOUT_S, wait_for_health
from pycluster.runtime.sockets.client_sockets import socket_path

MAXCLIENTS = 40
CROWD_MAX = 2_000
"""The most connections with which to fill one port."""
SPARE_DESCRIPTORS = 256
REFUSAL = "max number of clients reached"
STATEFUL_COMMANDS = (
    *("BLPOP absent 0.01", "WATCH absent", "MULTI", "GET absent", "EXEC"),
    *("SUBSCRIBE absent", "UNSUBSCRIBE absent"),
)
"""Commands for which a proxy needs further connections to the nodes."""


def reach_maxclients(stage: Stage) -> None:
    """Lower `maxclients`, and fill every port."""

    def lower(stack: ExitStack) -> None:
        stage.run("config", "set", "maxclients", str(MAXCLIENTS))
        stack.callback(stage.run, "config", "unset", "maxclients")

    _fill_ports(stage, lower)


def exhaust_descriptors(stage: Stage) -> None:
    """Lower the open file limits of the primaries, the proxy and the relay, and fill every port."""

    def lower(stack: ExitStack) -> None:
        for kind in ("primary", "proxy", "relay"):
            for identity in PROCESSES[kind](stage.deployment):
                if identity is None:
                    raise NotCarriedOutError(f"a {kind} is not running")
                # The proxy reserves a second descriptor for each connected client.
                limit = 2 * psutil.Process(identity.pid).num_fds() + SPARE_DESCRIPTORS
                _set_file_limit(stack, identity.pid, limit)

    _fill_ports(stage, lower)


class _Connection:
    """A client that never reconnects, so that it notices every disconnect."""

    def __init__(self, stack: ExitStack, deployment: Deployment, port: Port) -> None:
        self.port = port
        address = deployment.address(port)
        family = socket.AF_UNIX if port is Port.UNIX else socket.AF_INET
        self._socket = stack.enter_context(socket.socket(family))
        self._socket.settimeout(PROGRESS_TIMEOUT_S)
        path = socket_path(deployment.directories[0].path, address[1])
        self._socket.connect(str(path) if port is Port.UNIX else address)
        self._reader = hiredis.Reader()

    def greet(self) -> str:
        """Send a request that needs a node. Return its error, or an empty string."""
        if self.port in MEMCACHED_PORTS:
            reply = self._exchange("get absent").decode()
            return "" if reply == "END\r\n" else reply.strip() or "the connection was closed"
        return self.call("GET absent")

    def call(self, command: str) -> str:
        """Run a command. Return its error, unless that is the redirect of a node, or an empty string."""
        while data := self._exchange(command):
            self._reader.feed(data)
            if (reply := self._reader.gets()) is not False:
                is_routing = self.port in CLUSTER_PORTS and str(reply).startswith(("MOVED", "EXECABORT"))
                return str(reply) if isinstance(reply, hiredis.ReplyError) and not is_routing else ""
            command = ""
        return "the connection was closed"

    def _exchange(self, line: str) -> bytes:
        # A refusal may precede the request.
        with suppress(BrokenPipeError, ConnectionResetError):
            self._socket.sendall(f"{line}\r\n".encode() if line else b"")
        try:
            return self._socket.recv(4_096)
        except ConnectionResetError:
            return b""
        except TimeoutError as exc:
            raise ViolationError(f"the {self.port} port does not reply to `{line}`") from exc


def _fill_ports(stage: Stage, lower_limit: Callable[[ExitStack], None]) -> None:
    """Require that earlier clients and the cluster's own work continue while all ports refuse new clients."""
    deployment = stage.deployment
    ports = [port for port in Port if port is not Port.RELAY or not isinstance(deployment, SingleHost)]
    with ExitStack() as stack:
        _set_file_limit(stack, 0, resource.getrlimit(resource.RLIMIT_NOFILE)[1])
        early = [_Connection(stack, deployment, port) for port in ports]
        _require_service(early, [])
        lower_limit(stack)
        crowd = [each for port in ports for each in _fill(stack, deployment, port)]
        _require_service(early, crowd)
        processes.restart_nodes(stage, node_ids=replica_ids)
        wait_for_health(deployment.health_problems, RECOVERY_TIMEOUT_S, ViolationError)
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        for args in (("backup", f"{folder}/backup"), ("restart", "proxy")):
            if error := deployment.first_host.run_command(*args):
                raise ViolationError(f"while the ports are full, {error}")
        _require_service(early, crowd)


def _fill(stack: ExitStack, deployment: Deployment, port: Port) -> list[_Connection]:
    """Connect until the port refuses a client, and return the admitted clients."""
    admitted: list[_Connection] = []
    while len(admitted) < CROWD_MAX:
        connection = _Connection(stack, deployment, port)
        if REFUSAL in (error := connection.greet()):
            return admitted
        if error:
            raise ViolationError(f"client {len(admitted) + 1} of the {port} port is not served: {error}")
        admitted.append(connection)
    raise NotCarriedOutError(f"the {port} port has admitted {CROWD_MAX} clients")


def _require_service(early: list[_Connection], crowd: list[_Connection]) -> None:
    for each in (*early, *crowd):
        if error := each.greet():
            raise ViolationError(f"an admitted client of the {each.port} port is not served: {error}")
    for each in early:
        for command in () if each.port in MEMCACHED_PORTS else STATEFUL_COMMANDS:
            if error := each.call(command):
                raise ViolationError(f"an admitted client of the {each.port} port cannot {command}: {error}")


def _set_file_limit(stack: ExitStack, pid: int, limit: int) -> None:
    """Change a process's soft limit until `stack` closes. The pid 0 stands for this process."""
    soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)

    def restore() -> None:
        # The event replaces the proxy.
        with suppress(ProcessLookupError):
            resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, hard))

    resource.prlimit(pid, resource.RLIMIT_NOFILE, (min(limit, hard), hard))
    stack.callback(restore)

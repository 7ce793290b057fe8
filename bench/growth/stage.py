"""Puts a cluster or a peer into the state of a scenario, and measures operations in it."""

import contextlib
import itertools
import time
from collections.abc import Iterator, Sequence

import attrs

from pycluster.bench import processes
from pycluster.bench.errors import BenchError
from pycluster.bench.growth import sessions
from pycluster.bench.growth.cases import (
    FREE_PORT,
    HOME_TAG,
    RESP,
    Command,
    Interface,
    Operation,
    Scenario,
    reject_errors,
    split,
)
from pycluster.bench.growth.verdicts import Cost
from pycluster.bench.runners.cluster.detached import DetachedCluster
from pycluster.bench.runners.cluster.ports import Deployment, primary_port, running_deployment
from pycluster.bench.servers import STORE_PERSISTENCE_OPTIONS, ServerKind, wait_for
from pycluster.bench.wire import TIMEOUT_S, Connection, encode, execute
from pycluster.supervisor.changes.checks.ports import find_free_port_range

LAP_S, IDLE_LAP_S = 0.008, 0.25
SLOW_LAP_NS = 50_000_000
"""A lap that uses this much CPU time is not repeated, because background work hardly affects it."""
SETUP_PIPELINE_DEPTH = 200
AOF_WITHOUT_REWRITES = (*STORE_PERSISTENCE_OPTIONS, "--auto-aof-rewrite-percentage", "0", "--save", "")
"""A rewrite would shrink the AOF during a lap, and add its own CPU time."""


@attrs.frozen
class Stage:
    """A running deployment, with the port of each interface and a connection to each primary and replica."""

    deployment: Deployment
    ports: dict[Interface, int]
    nodes: Sequence[Connection]

    @contextlib.contextmanager
    def filled(self, scenario: Scenario, interface: Interface) -> Iterator[None]:
        """Write the scenario's data to the data set behind ``interface``, and delete it afterwards."""
        port = self.ports[interface if interface is Interface.REDIS_PORT else Interface.CACHE_PORT]
        with Connection(port) as connection:
            _run_setup(connection, list(scenario.data()))
        yield
        execute(port, ("FLUSHALL", "SYNC"), ("FUNCTION", "FLUSH", "SYNC"), ("SCRIPT", "FLUSH", "SYNC"))

    @contextlib.contextmanager
    def connected(self, scenario: Scenario, interface: Interface) -> Iterator[sessions.Session]:
        """Open the scenario's additional connections, and yield its session."""
        with contextlib.ExitStack() as stack:
            # The setup needs RESP. The cache port has the same process and data as the memcached port.
            resp_interface = interface if interface in RESP else Interface.CACHE_PORT
            self._connect_crowd(stack, scenario.crowd, resp_interface)
            opened = {
                each: stack.enter_context(contextlib.closing(self._open_session(each)))
                for each in {interface, resp_interface}
            }
            for command in scenario.session:
                reject_errors(command, opened[resp_interface].run([split(command)]))
            yield opened[interface]

    def measure(self, session: sessions.Session, operation: Operation, laps_max: int) -> Cost:
        """Return the lowest cost of several laps. Raises `BenchError` if any reply is unexpected."""
        if not isinstance(session, sessions.CommandLineSession):
            operation.check(_perform(session, operation))
        self._settle()
        aof_before, laps, count = self._aof_bytes(), [], 0
        for _ in range(laps_max):
            server_ns, client_ns, repeats = self._run_lap(session, operation)
            laps.append((server_ns / repeats, client_ns / repeats))
            count += repeats
            if server_ns + client_ns > SLOW_LAP_NS:
                break
        return Cost(
            server_us=min(server for server, _ in laps) / 1_000,
            client_us=min(client for _, client in laps) / 1_000,
            aof_bytes=(self._aof_bytes() - aof_before) / count,
        )

    def _run_lap(self, session: sessions.Session, operation: Operation) -> tuple[int, int, int]:
        """Return the CPU time of the servers and of the client, and the number of operations."""
        server_before, client_before = self.deployment.cpu_ns(), session.client_cpu_ns()
        end = time.monotonic() + LAP_S
        results = [_perform(session, operation)]
        while time.monotonic() < end:
            results.append(_perform(session, operation))
        client_ns = session.client_cpu_ns() - client_before
        self._settle()
        server_ns = self.deployment.cpu_ns() - server_before
        for replies in results:
            operation.check(replies)
        return server_ns, client_ns, len(results) * operation.copies

    def _settle(self) -> None:
        """Wait for the replicas. A longer wait would add the cost of the processes' timers to a lap."""
        for member in self.deployment.members:
            processes.wait_until_idle(member.pid, checks=1)

    def _aof_bytes(self) -> float:
        """Return the size of one copy of the AOFs. Each shard has two."""
        return self._total("persistence", "aof_current_size") / 2

    def _total(self, section: str, field: str) -> int:
        return sum(int(node.info(section)[field]) for node in self.nodes)

    def _open_session(self, interface: Interface) -> sessions.Session:
        match interface:
            case Interface.COMMAND_LINE:
                if self.deployment.directory is None:
                    raise BenchError("a peer has no command line")
                return sessions.CommandLineSession(
                    DetachedCluster(self.deployment.directory, timeout_s=TIMEOUT_S)
                )
            case Interface.MEMCACHED:
                return sessions.MemcachedSession(self.ports[interface])
            case Interface.SYNC_CLIENT:
                return sessions.SyncClientSession(self.ports[Interface.NODE_PORT])
            case Interface.ASYNC_CLIENT:
                return sessions.AsyncClientSession(self.ports[Interface.NODE_PORT])
        return sessions.RespSession(self.ports[interface])

    def _connect_crowd(
        self, stack: contextlib.ExitStack, crowd: Sequence[Sequence[Command]], interface: Interface
    ) -> None:
        port, blocked = self.ports.get(interface, self.ports[Interface.NODE_PORT]), 0
        for commands in crowd:
            connection = stack.enter_context(Connection(port))
            if (last := split(commands[-1]))[0] == "BLPOP":
                _run_setup(connection, commands[:-1])
                connection.send(encode(last))
                blocked += 1
            else:
                _run_setup(connection, commands)
        wait_for(
            lambda: self._total("clients", "blocked_clients") == blocked,
            what=f"{blocked} blocked clients",
            timeout_s=TIMEOUT_S,
        )


@contextlib.contextmanager
def running_stage(kind: ServerKind, up_options: Sequence[str], directory_name: str) -> Iterator[Stage]:
    """Run the README's cluster with a memcached port for all shards, or a peer with one replica."""
    free_ports = itertools.count(find_free_port_range(1 + up_options.count(FREE_PORT)))
    memcached_port = next(free_ports)
    options = [
        *AOF_WITHOUT_REWRITES,
        *(str(next(free_ports)) if arg == FREE_PORT else arg for arg in up_options),
    ]
    if kind.name == "pycluster":
        options.append(f"--memcached-port={memcached_port}=cluster")
    with contextlib.ExitStack() as stack:
        deployment = stack.enter_context(
            running_deployment(kind, options=options, directory_name=directory_name)
        )
        ports = {
            Interface.NODE_PORT: primary_port(deployment.ports["node port"], HOME_TAG),
            Interface.REDIS_PORT: deployment.ports["Redis port"],
            Interface.CACHE_PORT: deployment.ports["cache port"],
            Interface.MEMCACHED: memcached_port,
        }
        yield Stage(
            deployment, ports, [stack.enter_context(Connection(port)) for port in deployment.node_ports]
        )


def _run_setup(connection: Connection, commands: Sequence[Command]) -> None:
    connection.run_batches((encode(split(command)) for command in commands), SETUP_PIPELINE_DEPTH)


def _perform(session: sessions.Session, operation: Operation) -> list[object]:
    commands = [split(command) for command, _ in operation.steps]
    if not commands:
        time.sleep(IDLE_LAP_S)
        return []
    if operation.tasks > 1:
        return session.run_tasks(commands, operation.tasks)
    return (
        session.run_pipeline(commands * operation.pipelined) if operation.pipelined else session.run(commands)
    )

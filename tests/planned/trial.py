"""A dedicated cluster on which planned steps run while a client writes."""

import itertools
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import attrs
import redis
from planned.plans import SETTINGS, Plan
from planned.writer import Writer
from redis.backoff import NoBackoff
from redis.retry import Retry
from support.command_line import CommandLine
from support.privileges import can_simulate_reboots
from support.waiting import wait_until

from pycluster.chaos.boot import boot, record_holder
from pycluster.chaos.disks import mounted_tmpfs
from pycluster.chaos.signals import stop_processes
from pycluster.chaos.workload import client_factory
from pycluster.cluster.slots import key_slot
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.changes.checks.ports import find_free_port_range

TIMEOUT_S = 60
SPARE_PORTS = 6
DISK_BYTES = 512_000_000
"""Holds the files of any plan, so that only the state `full` fills the disk."""
LOGGED_OUTPUT_MAX, LOGGED_ARG_MAX = 300, 60
LAG_BYTES, VALUE_BYTES = 24_000_000, 1_000_000
NODE_TIMEOUT = ("--cluster-node-timeout", "30000")
"""Long enough that a replica can be paused for seconds without being killed as hung."""


@attrs.frozen(kw_only=True)
class Node:
    """A node as reported by `status`."""

    name: str
    node_id: str
    port: int
    pid: int | None
    role: str | None
    primary: str | None
    link: str | None
    slots: list[list[int]]
    plain_port: int

    @property
    def is_serving_primary(self) -> bool:
        """Whether the node is a primary that serves slots or a plain port."""
        return self.role == "primary" and bool(self.slots or self.plain_port)


class NoSuchNodeError(Exception):
    """The cluster has no node that the step could apply to."""


class Trial:
    """The cluster and writer that steps and states act on.

    Args:
        folder: The parent of the cluster directory.
        plan: The cluster's shape and settings.
        seed: The writer's random seed.
    """

    def __init__(self, folder: Path, plan: Plan, seed: int) -> None:
        self.plan = plan
        self.cli = CommandLine(folder / "data")
        self.log: list[str] = []
        self._current_boot = ExitStack()
        self._nodes_count = plan.shards * (plan.replicas + 1)
        self.port = find_free_port_range(2 + 2 * self._nodes_count + SPARE_PORTS)
        self.plain_port = self.port + 2 * self._nodes_count + SPARE_PORTS
        self.spare_port = self.plain_port + 1
        ports = [self.plain_port] if plan.is_plain else range(self.port, self.port + self._nodes_count)
        self.writer = Writer(client_factory([("127.0.0.1", port) for port in ports]), seed)
        self.accepts_loss = False
        """Whether the current step is allowed to lose unreplicated writes."""
        self.failed_change: Callable[[], bool] | None = None
        """Repeats a change that the current step left incomplete, and returns whether it has succeeded."""

    @contextmanager
    def running(self) -> Iterator[None]:
        """Start the cluster and the writer. Remaining cluster processes are killed on exit."""
        replicas, nodes = str(self.plan.replicas), str(self._nodes_count)
        shape = ["--nodes", nodes, "--replicas", replicas, "--port", str(self.port)]
        if self.plan.is_plain:
            shape += ["--plain-port", str(self.plain_port)]
        with ExitStack() as stack:
            if any(event.state == "full" for event in self.plan.events):
                stack.enter_context(mounted_tmpfs(self.cli.path, DISK_BYTES))
            stack.enter_context(self._current_boot)
            stack.callback(self.kill_all)
            self.cli.succeed("up", "--detach", *shape, *NODE_TIMEOUT, *SETTINGS[self.plan.settings])
            stack.enter_context(self.writer.running())
            yield

    # Actions for steps.

    def command(self, *args: str) -> bool:
        """Run a pycluster command, log it, and return whether it succeeded."""
        begin_s = time.monotonic()
        result = self.cli.run(*args)
        took = f"{result.returncode}, {time.monotonic() - begin_s:.1f} s"
        self.log.append(
            f"$ {' '.join(args)} [{took}]: {(result.stderr + result.stdout)[-LOGGED_OUTPUT_MAX:].strip()}"
        )
        return result.returncode == 0

    def redis(self, node: Node, *args: object) -> Any:
        """Run a Redis command and return its reply or exception, such as `ConnectionError` if the node
        exited.

        A command waits for a running script. On a slow machine, the node refuses it with BUSY instead.
        """
        client = redis.Redis(port=node.port, socket_timeout=TIMEOUT_S, retry=Retry(NoBackoff(), 0))
        reply: Any = None

        def is_answered() -> bool:
            nonlocal reply
            try:
                reply = client.execute_command(*args)
            except (redis.RedisError, OSError) as exc:
                reply = exc
            return not (isinstance(reply, redis.ResponseError) and str(reply).startswith("BUSY "))

        with client:
            wait_until(is_answered, f"the script on {node.name} to end")
        self.log.append(
            f"{node.name}> {' '.join(str(word)[:LOGGED_ARG_MAX] for word in args)}: "
            f"{str(reply)[:LOGGED_OUTPUT_MAX]}"
        )
        return reply

    def setting(self, node: Node, name: str) -> str:
        """Return a node's value for one setting, using CONFIG GET."""
        (value,) = self.redis(node, "CONFIG", "GET", name).values()
        return str(value.decode())

    def info(self, node: Node) -> dict[str, Any]:
        """Return a node's INFO fields, or an empty dict if it does not respond."""
        client = redis.Redis(port=node.port, socket_timeout=1, retry=Retry(NoBackoff(), 0))
        with client:
            try:
                return dict(client.info())
            except redis.RedisError, OSError:
                return {}

    def is_sync_requested(self, primary: Node) -> bool:
        """Return whether any replica of `primary` is waiting for a full sync."""
        replicas = [value for name, value in self.info(primary).items() if name.startswith("slave")]
        return any(isinstance(each, dict) and each["state"] == "wait_bgsave" for each in replicas)

    def sync_aofs(self) -> None:
        """Run WAITAOF on the primaries, which fails on a full disk. The writer must be paused."""
        for node in self.nodes():
            if node.is_serving_primary:
                self.redis(node, "WAITAOF", 1, 0, 0)

    def send_signal(self, node: Node, signal_number: signal.Signals) -> None:
        """Send a signal to a node's process. Raises `NoSuchNodeError` if it has exited."""
        plans = [plan for plan in self.cli.config.nodes if plan.node_id == node.node_id]
        process = record_holder(self.cli.directory.node_record_file(plans[0])) if plans else None
        if process is None or not process.send_signal(signal_number):
            raise NoSuchNodeError(f"{node.name} has exited")
        self.log.append(f"{signal_number.name} to {node.name}")

    def make_replica_lag(self, replica: Node) -> None:
        """Pause a replica, and write more to its primary than the socket buffers between them can hold."""
        self.send_signal(replica, signal.SIGSTOP)
        primary = next(node for node in self.nodes() if node.name == replica.primary)
        key = self.key_for(primary)
        for _ in range(LAG_BYTES // VALUE_BYTES):
            self.redis(primary, "SET", key, bytes(VALUE_BYTES))

    def processes(self) -> list[ProcessIdentity]:
        """Return the running supervisor, bus and node processes."""
        directory, config = self.cli.directory, self.cli.directory.load_config()
        if config is None:
            return []
        nodes = map(directory.node_record_file, config.nodes)
        records = (directory.supervisor_lock_path, directory.bus_pid_file, *nodes)
        return [process for process in map(record_holder, records) if process]

    def reboot(self) -> None:
        """Kill all processes. As root, also boot with a new clock, new process IDs and an empty `/tmp`."""
        self.kill_all()
        if can_simulate_reboots():
            self._current_boot.close()
            prefix = self._current_boot.enter_context(boot(self.cli.path.parent))
            self.cli = CommandLine(self.cli.path, prefix)

    def kill_all(self) -> None:
        """Kill the supervisor, the bus and all nodes."""
        assert stop_processes(*self.processes(), timeout_ms=1_000 * TIMEOUT_S)

    # Node selection.

    def nodes(self) -> list[Node]:
        """Return the current state of the nodes that the plan targets."""
        fields = attrs.fields_dict(Node)
        nodes = [Node(**{name: node[name] for name in fields}) for node in self.cli.status()["nodes"]]
        return [node for node in nodes if bool(node.plain_port) == self.plan.is_plain]

    @property
    def primary(self) -> Node:
        """The first primary that serves clients."""
        return self._first([node for node in self.nodes() if node.is_serving_primary])

    @property
    def replica(self) -> Node:
        """The first replica of `primary`."""
        return self.replicas(1)[0]

    def replicas(self, count: int) -> list[Node]:
        """Return the first `count` replicas of `primary`."""
        nodes = self.nodes()
        primary = self._first([node for node in nodes if node.is_serving_primary])
        replicas = [node for node in nodes if node.primary == primary.name]
        if len(replicas) < count:
            raise NoSuchNodeError(f"{primary.name} has too few replicas")
        return replicas[:count]

    @property
    def other_primary(self) -> Node:
        """The primary of another shard."""
        return self._first([node for node in self.nodes() if node.is_serving_primary][1:])

    def key_for(self, node: Node) -> str:
        """Return a key in one of the node's slots, or any key if the node is behind a plain port."""
        if node.plain_port:
            return "at:0"
        names = (f"at:{number}" for number in itertools.count())
        return next(name for name in names if any(a <= key_slot(name.encode()) <= b for a, b in node.slots))

    def _first(self, nodes: list[Node]) -> Node:
        if not nodes:
            raise NoSuchNodeError("the cluster has no matching node")
        return nodes[0]

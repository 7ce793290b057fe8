"""Cluster hosts, each on a separate simulated machine."""

import signal
import subprocess
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import attrs
import redis
from support.command_line import CommandLine, pycluster
from support.waiting import wait_until

from pycluster.chaos.boot import record_holder
from pycluster.chaos.hosts import load_persistent_state
from pycluster.chaos.namespaces import Machine
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.placement_changes import is_placement_pending
from pycluster.runtime.lifecycle.processes import ProcessIdentity

PORT, BUS_PORT = 7000, 17000


@attrs.define(eq=False)
class Host:
    """A machine and the CLI for its part of the cluster."""

    machine: Machine
    cli: CommandLine

    def up(self, *args: str) -> None:
        """Start the host in the background."""
        location_args = ("--bind", self.machine.address, "--port", str(PORT), "--bus-port", str(BUS_PORT))
        self.cli.succeed("up", "--detach", *location_args, *args)

    def join(self, other: "Host", *args: str) -> None:
        """Start the host and join the cluster of `other`."""
        secret = str(other.cli.path / "secret")
        self.up("--join", f"{other.machine.address}:{BUS_PORT}", "--secret-file", secret, *args)

    def power_cut(self) -> None:
        """Kill all processes, and boot with a new boot clock, new process IDs and an empty `/tmp`.

        This replaces `cli`. The pid records of the new boot are valid only for commands that `cli` runs.
        """
        self.cli = attrs.evolve(self.cli, command_prefix=self.machine.reboot(self.folder))

    def process(self, record: Path) -> ProcessIdentity | None:
        """Return the process that holds a pid record, also after a `power_cut`."""
        return record_holder(record)

    @property
    def folder(self) -> Path:
        """The working directory of `cli.shell`."""
        return self.cli.path.parent

    @property
    def cluster_map(self) -> ClusterMap:
        """The committed cluster map that this host's bus has persisted."""
        return load_persistent_state(self.cli.path).committed_map

    @property
    def host_id(self) -> str:
        """The host's ID in the cluster map."""
        return load_persistent_state(self.cli.path).host_id

    def node(self, index: int = 0) -> Any:
        """Return a client for one of the host's nodes, connected from the same machine."""
        return self.machine.run(lambda: connect(self.machine.address, PORT + index))

    def set(self, key: str, value: str) -> str:
        """Set a key on the local node that serves it. Return "" on success, or else the nodes' errors."""
        return self._try_nodes(lambda node: node.set(key, value))[1]

    def set_once_writable(self, key: str, value: str) -> None:
        """Set a key. On a busy machine, even a healthy host can briefly lack its lease or time out an ack."""
        wait_until(lambda: self.set(key, value) == "", f"the write of {key}")

    def get(self, key: str) -> str | None:
        """Read a key from this host, from a replica if necessary."""
        value, error = self._try_nodes(lambda node: node.readonly() and node.get(key))
        assert not error, error
        return None if value is None else str(value)

    def _try_nodes(self, request: Callable[[Any], Any]) -> tuple[Any, str]:
        errors = []
        for index in range(len(self.cli.config.nodes)):
            try:
                return request(self.node(index)), ""
            except (redis.ResponseError, redis.ConnectionError) as exc:
                # The key belongs to another node, or this node is restarting.
                errors.append(str(exc))
        return None, "; ".join(errors)


@contextmanager
def running_witness(host: Host, other: Host) -> Iterator[subprocess.Popen[bytes]]:
    """Run `host` in the foreground as a witness in the cluster of `other`, until the block exits."""
    join = ("--join", f"{other.machine.address}:{BUS_PORT}", "--secret-file", str(other.cli.path / "secret"))
    location_args = ("--dir", str(host.cli.path), "--bind", host.machine.address)
    with subprocess.Popen(
        [*host.cli.command_prefix, *pycluster(), "witness", *location_args, *join]
    ) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGTERM)


@contextmanager
def blocked_replication(clients: Iterable[Host], server: Host) -> Iterator[None]:
    """Drop the packets from `clients` to the node ports of `server`; the buses stay connected."""
    rule = f"to {server.machine.address} ipproto tcp dport {PORT}-{PORT + 99} blackhole".split()
    with ExitStack() as stack:
        for client in clients:
            command = [*client.machine.command_prefix, "ip", "rule"]
            subprocess.run([*command, "add", *rule], check=True)
            stack.callback(subprocess.run, [*command, "del", *rule], check=True)
        yield


def connect(address: str, port: int, **options: Any) -> Any:
    """Return a client that is connected to one node."""
    client = redis.Redis(address, port, decode_responses=True, socket_timeout=5, **options)
    client.ping()
    return client


def wait_for_voters(host: Host, count: int) -> None:
    """Wait until the cluster has `count` voters."""
    wait_until(lambda: len(host.cluster_map.previous_voters) == count, f"{count} voters")


def wait_for_replicas(host: Host, count: int) -> None:
    """Wait until each shard has a primary and at least `count` in-sync replicas."""
    wait_until(
        lambda: all(
            shard.primary_run_id and len(shard.in_sync_set) >= count for shard in host.cluster_map.shards
        ),
        f"{count} in-sync replicas of each shard",
    )


def wait_for_placement(*hosts: Host) -> None:
    """Wait until all `hosts` have the same cluster map, in which no placement plan is pending."""

    def is_complete() -> bool:
        maps = [host.cluster_map for host in hosts]
        return len({each.version for each in maps}) == 1 and not is_placement_pending(maps[0])

    def has_advanced(version: int) -> bool:
        return is_complete() or hosts[0].cluster_map.version > version

    # A plan has many steps, so the timeout applies to each.
    while not is_complete():
        try:
            wait_until(partial(has_advanced, hosts[0].cluster_map.version), "the plan's next step")
        except AssertionError as exc:
            exc.add_note(hosts[0].cli.run("status").stdout)
            raise

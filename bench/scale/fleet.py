"""A cluster with automatic placement that grows and shrinks on a `ZonedNetwork`."""

import os
import shutil
import signal
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from pycluster.bench.entry_point import log
from pycluster.bench.errors import BenchError
from pycluster.bench.scale.network import ZONES, ZonedNetwork, zoned_network
from pycluster.bench.scale.priority import VOTER_PRIORITY, set_priority
from pycluster.bench.wire import Connection
from pycluster.chaos.hosts import PORT, Host
from pycluster.chaos.local_host import load_persistent_state
from pycluster.client import Cluster
from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.cluster.map.placement_changes import is_placement_pending
from pycluster.runtime.polling import poll
from pycluster.supervisor.directory.adoption import lock_holder

NODES_PER_HOST = 2
NODE_TIMEOUT_MS = 2_000
SETTLE_TIMEOUT_S = 900
JOINS_PER_PROGRESS_LINE, POLLS_PER_PROGRESS_LINE = 10, 40
TMPFS = "/dev/shm"
"""Holds the hosts' directories. On a shared disk, each fsync would wait for those of all other hosts."""


class Fleet:
    """The running hosts of one cluster.

    Args:
        network: Provides a machine for each host.
        folder: Holds the hosts' directories.
        replicas: The number of replicas per shard.
        maxmemory: The memory limit of each node.
        nodes_per_host: The number of nodes on each host.
    """

    def __init__(
        self, network: ZonedNetwork, folder: Path, *, replicas: int, maxmemory: str, nodes_per_host: int
    ) -> None:
        self.network = network
        self.copies = replicas + 1
        self.nodes_per_host = nodes_per_host
        self.hosts: list[Host] = []
        self._prioritized: set[Host] = set()
        self._folder = folder
        self._maxmemory = maxmemory

    @property
    def cluster_map(self) -> ClusterMap:
        """The cluster map of the first host."""
        return self.hosts[0].cluster_map

    @property
    def coordinator(self) -> Host:
        """The host with the highest ballot."""
        states = {host: load_persistent_state(host.directory.path) for host in self.hosts}
        ballot = max(state.acceptor_state.promised for state in states.values())
        return next(host for host, state in states.items() if state.host_id == ballot.host_id)

    def zone_of(self, host: Host) -> str:
        """Return a host's zone."""
        return self.network.zones[host.machine]

    def client(self) -> Cluster[bytes]:
        """Return a client of the cluster. It must be used in a namespace of the network."""
        return Cluster(seeds=[(host.machine.address, PORT) for host in self.hosts[: len(ZONES)]])

    def grow_to(self, count: int) -> None:
        """Join hosts, one from each zone at a time, and wait until the cluster has placed their nodes."""
        if count == len(self.hosts):
            return
        began_s = time.monotonic()
        if not self.hosts:
            self._create_cluster()
        pool = ThreadPoolExecutor(len(ZONES))
        try:
            list(pool.map(self._join, [self._add_host() for _ in range(len(self.hosts), count)]))
        finally:
            # After an error or an interrupt, the remaining joins end when their hosts are killed.
            pool.shutdown(wait=False)
        joined_s = time.monotonic()
        self.wait_until_settled()
        placed_s = time.monotonic()
        log(f"{count} hosts: joined in {joined_s - began_s:.0f} s, placed in {placed_s - joined_s:.0f} s")

    def shrink_to(self, count: int) -> None:
        """Drain and remove the hosts that joined last. Raises `BenchError` if the cluster refuses."""
        leaving = self.hosts[count:]
        if error := self.hosts[0].run_command(
            "remove-host", *(host.name for host in leaving), timeout_s=None
        ):
            raise BenchError(error)
        self.kill(leaving)
        self.wait_until_settled()

    def kill(self, hosts: Sequence[Host]) -> float:
        """Kill all processes of these hosts at once, and forget the hosts. Return the time of the kill."""
        processes = [process for host in hosts for process in host.machine.processes()]
        killed_s = time.monotonic()
        # A host must not outlive its nodes for long enough to report their exit.
        for signal_number in (signal.SIGSTOP, signal.SIGKILL):
            for process in processes:
                process.send_signal(signal_number)
        self.hosts = [host for host in self.hosts if host not in hosts]
        return killed_s

    def wait_until_settled(self) -> None:
        """Wait until no plan is pending and every shard has its copies. Raises `BenchError` on a timeout."""
        problem = ""
        for count, _ in enumerate(poll(SETTLE_TIMEOUT_S, 0.5), 1):
            self._prioritize_voters(cluster_map := self.cluster_map)
            if not (problem := self._unsettled(cluster_map)):
                return
            if count % POLLS_PER_PROGRESS_LINE == 0:
                self._log_progress(problem)
        raise BenchError(f"the cluster has not settled after {SETTLE_TIMEOUT_S} s: {problem}")

    def _log_progress(self, state: str) -> None:
        cluster_map = self.cluster_map
        log(
            f"{state}: map version {cluster_map.version}, {len(cluster_map.hosts)} hosts "
            f"({len(cluster_map.fenced_hosts)} fenced), "
            f"{sum(bool(shard.slots) for shard in cluster_map.shards)} shards with slots; "
            f"load average {os.getloadavg()[0]:.1f}"
        )

    def _prioritize_voters(self, cluster_map: ClusterMap) -> None:
        """Exempt the voters' buses from fair scheduling. They serve all hosts, so an equal share of a busy
        machine is too little.
        """
        addresses = {cluster_map.hosts_by_id[voter].bus_host for voter in cluster_map.voters}
        voters = {host for host in self.hosts if host.machine.address in addresses}
        for host in voters ^ self._prioritized:
            if (bus := lock_holder(host.directory.bus_pid_file)) is not None:
                set_priority(bus.pid, VOTER_PRIORITY if host in voters else 0)
        self._prioritized = voters

    def _unsettled(self, cluster_map: ClusterMap) -> str:
        if len(cluster_map.members) != self.nodes_per_host * len(self.hosts):
            return f"it has {len(cluster_map.members)} nodes"
        if any(host.is_fenced or not host.zone for host in cluster_map.hosts):
            return "a host is fenced or has not reported its zone"
        if is_placement_pending(cluster_map) or cluster_map.voters != cluster_map.previous_voters:
            return "a plan is pending"
        for shard in cluster_map.shards:
            if shard.slots and (shard.primary is None or len(shard.in_sync_set) < self.copies - 1):
                return f"slots {shard.display_name} lack a primary or an in-sync replica"
        return ""

    def _create_cluster(self) -> None:
        self._add_host().start(
            *("--placement", "auto", "--replicas", str(self.copies - 1), "--zone", ZONES[0]),
            *("--nodes", str(self.nodes_per_host), "--maxmemory", self._maxmemory, "--save", ""),
            *("--consistency", "acknowledged", "--cluster-node-timeout", str(NODE_TIMEOUT_MS)),
            *("--protected-mode", "no"),
        )

    def _add_host(self) -> Host:
        machine = self.network.machines[len(self.hosts)]
        self.hosts.append(host := Host(machine, self._folder / machine.address))
        return host

    def _join(self, host: Host) -> None:
        host.join(self.hosts[0], "--zone", self.zone_of(host), "--nodes", str(self.nodes_per_host))
        if (number := self.hosts.index(host) + 1) % JOINS_PER_PROGRESS_LINE == 0:
            self._log_progress(f"host {number} has joined")


@contextmanager
def running_fleet(
    hosts_max: int, *, replicas: int, maxmemory: str, logs: Path | None, nodes_per_host: int = NODES_PER_HOST
) -> Iterator[Fleet]:
    """Provide an empty fleet, and run the block on the client machine of the first zone.

    On exit, kill all hosts and delete their directories, after copying their logs to ``logs`` if it is set.
    """
    with ExitStack() as stack:
        network = stack.enter_context(zoned_network(hosts_max))
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pycluster-scale-", dir=TMPFS)))
        if logs is not None:
            stack.callback(_copy_logs, folder, logs)
        for machine in network.machines:
            stack.callback(machine.kill_all)
        fleet = Fleet(network, folder, replicas=replicas, maxmemory=maxmemory, nodes_per_host=nodes_per_host)
        stack.callback(lambda: fleet.kill(fleet.hosts))
        stack.enter_context(network.clients[ZONES[0]].in_namespace())
        yield fleet


def connect(member: MemberRecord) -> Connection:
    """Connect to a node from the calling thread's namespace."""
    return Connection(member.port, host=member.host)


def _copy_logs(folder: Path, logs: Path) -> None:
    for path in folder.rglob("*.log"):
        target = logs / folder.name / path.relative_to(folder)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, target)

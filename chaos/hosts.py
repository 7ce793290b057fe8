"""The harness for several hosts. Each has its own network namespace, directory and processes."""

import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import AbstractContextManager, ExitStack, nullcontext, suppress
from pathlib import Path
from typing import Self

from pycluster.chaos.disks import DiskImage
from pycluster.chaos.local_host import START_TIMEOUT_S, LocalHost
from pycluster.chaos.namespaces import Lan, Machine
from pycluster.chaos.signals import paused
from pycluster.chaos.timeline import wait_for_health
from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord, ShardRecord
from pycluster.cluster.map.voters import desired_voter_count
from pycluster.runtime.polling import poll
from pycluster.supervisor.errors import StartError, SupervisorError

PORT, BUS_PORT = 7000, 17000
FAULTY_START_S = 15.0
"""How long a reboot waits for a start that its fault may be blocking."""
SHARDS = 2
"""Every host runs a node of each shard, and the two primaries are on different hosts."""
BASE_OPTIONS = ("--nodes", str(SHARDS), "--replicas", "0", "--save", "")
"""Gives the first host one node of each shard, and disables the default persistence."""


def primary_host_ids(cluster_map: ClusterMap) -> set[str]:
    """Return the ids of the hosts that run a primary."""
    return {cluster_map.members_by_id[shard.primary_id].host_id for shard in cluster_map.shards}


class Host(LocalHost):
    """One cluster host, running on its own simulated machine."""

    def __init__(self, machine: Machine, path: Path) -> None:
        super().__init__(path, machine.address)
        self.machine = machine
        self.disk: DiskImage | None = None

    def start(self, *options: str) -> None:
        """Start this host and wait until it serves. The host exits when this process exits.

        Raises:
            StartError: The host failed to start. The message gives the reason.
        """
        address_options = ("--bind", self.machine.address, "--port", str(PORT), "--bus-port", str(BUS_PORT))
        self._launch(*address_options, *options)

    def _launch(self, *options: str) -> None:
        super().start(*options)

    def join(self, other: Host, *options: str) -> None:
        """Start this host and join it to the cluster of ``other``. Raises `StartError` on failure."""
        secret = str(other.directory.path / "secret")
        self.start("--join", f"{other.machine.address}:{BUS_PORT}", "--secret-file", secret, *options)

    def stop(self) -> None:
        """Stop this host gracefully, and wait until its supervisor has exited."""
        self.close()

    def kill(self) -> None:
        """Kill all of the host's processes at once, simulating a power failure."""
        self.machine.kill_all()
        self.close()

    def power_cut(self) -> None:
        """Reboot the machine without starting the host. A ``disk`` keeps only its synced data."""
        self.kill()
        if self.disk is not None:
            self.disk.lose_unsynced_data()
        self.command_prefix = self.machine.reboot(self.directory.path.parent)

    def preload(self, library: Path) -> None:
        """Load a shared library into the host's new processes, until the next power cut."""
        self.command_prefix += ("env", f"LD_PRELOAD={library}")

    def frozen(self) -> AbstractContextManager[None]:
        """Pause all of the host's processes during the block, simulating a paused virtual machine."""
        return paused(*self.machine.processes())

    def start_command(self, *args: str, pass_fds: Sequence[int] = ()) -> subprocess.Popen[str]:
        """Start a pycluster command on this host."""
        with self.machine.in_namespace():
            return super().start_command(*args, pass_fds=pass_fds)


def kill(*hosts: Host) -> None:
    """Kill all processes of ``hosts``. They are suspended first, so that none can react."""
    with paused(*(process for host in hosts for process in host.machine.processes())):
        for host in hosts:
            host.kill()


def power_cut(*hosts: Host) -> None:
    """Kill ``hosts`` at once, and reboot their machines."""
    kill(*hosts)
    for host in hosts:
        host.power_cut()


BootFault = Callable[[Host], AbstractContextManager[object]]


class HostCluster:
    """Context manager that runs a multi-host cluster, plus an ``outside`` machine for clients.

    The ``with`` block itself runs in the network namespace of ``outside``.

    Args:
        count: The number of hosts.
        options: ``pycluster up`` options that apply to all hosts.
        base_options: The first host's options that precede ``options``.
        spread: Whether to move the primaries to different hosts. Otherwise they stay on the first host.
        host_options: Further options for each host, such as its zone.
        spare_count: The number of further hosts, which are not started.
        disk: Returns a context manager that provides the file system of a host's directory.

    Raises:
        SupervisorError: On entry, if this process may not create network namespaces or the cluster failed to
            start.
    """

    def __init__(
        self,
        count: int,
        options: Sequence[str],
        *,
        base_options: Sequence[str] = BASE_OPTIONS,
        spread: bool = True,
        host_options: Sequence[Sequence[str]] = (),
        spare_count: int = 0,
        disk: Callable[[Path], AbstractContextManager[DiskImage | None]] = lambda _path: nullcontext(),
    ) -> None:
        self._count = count
        self._options = (*base_options, *options)
        self._spread = spread
        self._host_options = host_options or [()] * count
        self._spare_count = spare_count
        self._disk = disk
        self._exit_stack = ExitStack()

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            self.lan = stack.enter_context(_make_lan(self._count + self._spare_count + 1))
            *machines, self.outside = self.lan.machines
            folder = tempfile.mkdtemp(prefix="pycluster-")
            stack.callback(shutil.rmtree, folder, ignore_errors=True)
            hosts = [Host(machine, Path(folder) / str(number)) for number, machine in enumerate(machines, 1)]
            self.hosts, self.spare_hosts = hosts[: self._count], hosts[self._count :]
            for host in hosts:
                host.disk = stack.enter_context(self._disk(host.directory.path))
                stack.callback(host.kill)
            first, *others = self.hosts
            first.start(*self._options, *self._host_options[0])
            for host, options in zip(others, self._host_options[1:], strict=True):
                host.join(first, *options)
            stack.enter_context(self.outside.in_namespace())
            wait_for_health(self.health_problems, START_TIMEOUT_S, StartError)
            if self._spread:
                self.spread_primaries()
                wait_for_health(self.health_problems, START_TIMEOUT_S, StartError)
            self._exit_stack = stack.pop_all()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._exit_stack.close()

    @property
    def addresses(self) -> list[tuple[str, int]]:
        """The addresses of all nodes."""
        return [(host.machine.address, PORT + index) for host in self.hosts for index in range(SHARDS)]

    @property
    def cluster_map(self) -> ClusterMap:
        """The newest cluster map that any host has persisted."""
        return max((host.cluster_map for host in self.hosts), key=lambda each: each.version)

    def reboot(
        self, hosts: Sequence[Host], *options: str, fault: BootFault | None = None, fault_s: float = 0.0
    ) -> None:
        """Cut the power of ``hosts`` at once, and start them with ``options``.

        A ``fault`` affects their start and the following ``fault_s``. A host that fails to start during the
        fault is started again afterwards, as by its systemd unit.

        Raises:
            StartError: A host failed to start.
        """
        machines = [host.machine for host in hosts]
        others = [each for each in self.lan.machines if each not in machines]
        with ThreadPoolExecutor(len(hosts)) as threads, ExitStack() as faults:
            # A machine without power sends no TCP resets.
            with self.lan.drop_packets(others, machines):
                with self.lan.drop_packets(machines, others):
                    power_cut(*hosts)
                if fault is not None:
                    for host in hosts:
                        faults.enter_context(fault(host))
            starts = [threads.submit(host.start, *options) for host in hosts]
            wait(starts, FAULTY_START_S)
            time.sleep(fault_s)
        for host, start in zip(hosts, starts, strict=True):
            if fault is not None and isinstance(start.exception(), StartError):
                host.start(*options)
            else:
                start.result()

    def spread_primaries(self) -> None:
        """Rebalance the cluster so that each shard has its share of the slots and a primary on a different
        host.

        Raises:
            StartError: The rebalance failed or timed out.
        """
        if error := self.hosts[0].run_command("rebalance"):
            raise StartError(error)
        for _ in poll(START_TIMEOUT_S):
            cluster_map = self.cluster_map
            primaries = (
                cluster_map.members_by_id[shard.primary_id] for shard in cluster_map.shards if shard.slots
            )
            if len({primary.host_id for primary in primaries}) == SHARDS:
                return
        raise StartError(f"all primaries are still on one host after {START_TIMEOUT_S} s")

    def primaries(self) -> list[MemberRecord]:
        """Return the primary of each shard."""
        cluster_map = self.cluster_map
        return [cluster_map.members_by_id[shard.primary_id] for shard in cluster_map.shards]

    def primary_hosts(self) -> list[Host]:
        """Return the hosts that run a primary."""
        ids = primary_host_ids(self.cluster_map)
        return [host for host in self.hosts if host.host_id in ids]

    def health_problems(self) -> str:
        """Describe why the cluster is not healthy, or return an empty string if it is."""
        with suppress(FileNotFoundError):
            cluster_map = self.cluster_map
            outdated = [host for host in self.hosts if host.cluster_map != cluster_map]
            parts = [f"host {host.name} has an outdated cluster map" for host in outdated]
            parts += [f"host {host.bus_host} is fenced" for host in cluster_map.hosts if host.is_fenced]
            if len(cluster_map.previous_voters) < desired_voter_count(len(self.hosts)):
                parts.append(f"only {len(cluster_map.previous_voters)} hosts are voters")
            for shard in cluster_map.shards:
                replica_count = _in_sync_count(cluster_map, shard)
                if shard.primary_run_id is None or len(shard.in_sync_set) < replica_count:
                    parts.append(
                        f"slots {shard.display_name} have {len(shard.in_sync_set)} of "
                        f"{replica_count} replicas in sync"
                    )
            return ", ".join(parts) or ", ".join(
                filter(None, (host.health_problems() for host in self.hosts))
            )
        return "a host has no cluster map yet"


def _in_sync_count(cluster_map: ClusterMap, shard: ShardRecord) -> int:
    """Return how many replicas must be in the in-sync set. Those in the primary's zone or on its host may
    be standbys.
    """
    members, primary = (
        cluster_map.members_by_shard[shard.shard_id],
        cluster_map.members_by_id[shard.primary_id],
    )
    primary_zone = cluster_map.zone_of(primary.node_id)
    in_other_zones = sum(cluster_map.zone_of(each.node_id) != primary_zone for each in members)
    on_other_hosts = sum(each.host_id != primary.host_id for each in members) if shard.is_replicated else 0
    return in_other_zones or on_other_hosts or len(members) - 1


def _make_lan(count: int) -> Lan:
    try:
        return Lan(count)
    except OSError as exc:
        raise SupervisorError(
            f"a multi-host cluster needs network namespaces, which require root and the `ip` command: {exc}"
        ) from exc

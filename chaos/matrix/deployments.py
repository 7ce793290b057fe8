"""The temporary clusters of the matrix: several hosts in network namespaces, or one host on loopback."""

import shutil
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import attrs
import psutil

from pycluster.chaos import planned_steps
from pycluster.chaos.access import APPLICATION_USER, OPEN_OPTIONS, SECURITY_OPTIONS, Access
from pycluster.chaos.boot import record_holder
from pycluster.chaos.boot_faults import COMPILER
from pycluster.chaos.container import CACHE_PORT, FIREWALL, REDIS_PORT, Container, running_container
from pycluster.chaos.disks import DiskImage, image_on_volume, private_tmpfs
from pycluster.chaos.hosts import PORT, SHARDS, HostCluster
from pycluster.chaos.local_host import LocalHost
from pycluster.chaos.matrix.database import SourceDatabase, postgres_problem
from pycluster.chaos.matrix.ports import CLUSTER_PORTS, KEYSPACES, Port
from pycluster.chaos.namespaces import Lan
from pycluster.chaos.timeline import RecoveryTimeoutError, wait_for_health
from pycluster.chaos.topology import Endpoint, PortKind, Topology
from pycluster.client import Cluster
from pycluster.cluster.map.cluster_map import ShardRecord
from pycluster.cluster.map.placement_changes import is_placement_pending
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.directory.records import read_record
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.probe import Target

COMPRESSED_MAXMEMORY_BYTES = 4 << 20
FULL_MAXMEMORY_BYTES = 256 << 20
"""A snapshot buffers up to 16 MiB on a slow machine, which must be well below a tenth of this."""
FULL_BACKLOG_BYTES = 1 << 20
SHIFT_MAXMEMORY_BYTES = 48 << 20
SLOW_NODE_TIMEOUT_S = 4
CONNECT_TIMEOUT_S = 5.0
"""Longer than the client's default, because the TLS handshakes of all cells compete for one GIL."""
PLAN_TIMEOUT_S = 180
OPTIONAL_PROGRAMS = (COMPILER, FIREWALL)
PUBLISHED_PORTS = {Port.REDIS: REDIS_PORT, Port.CACHE: CACHE_PORT}
PROTECTED_PREFIX = "kept:"
"""Keys with this prefix are exempt from eviction."""

# Offsets from the first node's port. The sharded nodes and the ports' own nodes take the lower ports.
_PORT_OFFSETS = {
    Port.PLAIN: 12,
    Port.RELAY: 12,
    Port.PROXY: 13,
    Port.REDIS: 14,
    Port.CACHE: 15,
    Port.MEMCACHED: 16,
    Port.MEMCACHED_PROXY: 17,
}
_SPARE_OFFSET = 18
_METRICS_OFFSET = 19


@attrs.frozen(kw_only=True)
class Profile:
    """The configuration of a cluster. Events with the same profile share a cluster, unless it has zones.

    Attributes:
        host_options: Further options for each host of a cluster without zones.
        zones: The zone of each host. A cluster with zones uses automatic placement.
        replicas: The replicas of each shard under automatic placement.
        disk_mb: The size of each host's tmpfs, or 0 to use the temporary directory's own file system.
        file_system: The type of each host's `DiskImage`, which replaces the tmpfs.
        has_volumes: Whether each `DiskImage` has a backing volume.
        is_secured: Whether a multi-host cluster gets `SECURITY_OPTIONS`.
        is_full_cache: Whether the shards are filled before each event, and their peak memory is checked.
        is_container: Whether the cluster is the Compose file's service, to which only ``options`` applies.
        is_readme: Whether the cluster has only ``options``, a Redis port and a cache port, even on one host.
    """

    options: tuple[str, ...]
    plain_port_settings: str = ""
    hosts: int = 3
    host_options: tuple[tuple[str, ...], ...] = ()
    zones: tuple[str, ...] = ()
    replicas: int = 0
    disk_mb: int = 64
    file_system: str = ""
    has_volumes: bool = False
    is_secured: bool = True
    is_full_cache: bool = False
    is_container: bool = False
    is_readme: bool = False

    @property
    def has_cache_budget(self) -> bool:
        """Whether the options include `--cache`."""
        return "--cache" in self.options

    def compressed(self) -> Profile:
        """Return this profile as a small cache with value compression. Its files hold uncompressed values."""
        cache = ("--maxmemory", str(COMPRESSED_MAXMEMORY_BYTES), "--maxmemory-policy", "allkeys-lru")
        return attrs.evolve(
            self,
            options=(*_DURABLE, *cache, "--value-compression", "yes"),
            plain_port_settings=",maxmemory-policy=allkeys-lru",
            disk_mb=256,
        )

    def full_cache(self) -> Profile:
        """Return this profile as a cache that is large compared with the noise in a process's memory."""
        cache = ("--maxmemory", str(FULL_MAXMEMORY_BYTES), "--maxmemory-policy", "allkeys-s3fifo")
        # The values are zeros. If they were compressed, a snapshot that is held in memory would not show.
        snapshots = ("--rdbcompression", "no", "--repl-backlog-size", str(FULL_BACKLOG_BYTES))
        return attrs.evolve(
            self,
            options=(*self.options, *cache, *snapshots),
            # A replica does not receive a snapshot to a tmpfs, because that would save no memory.
            disk_mb=0,
            is_full_cache=True,
        )


# With STORE and CACHE, no failure may lose an acknowledged write.
_DURABLE = ("--consistency", "acknowledged", "--appendonly", "yes", "--appendfsync", "always")
STORE = Profile(options=(*_DURABLE, "--maxmemory", "32mb"))
CACHE = Profile(
    options=(*_DURABLE, "--cache", "212mb"), plain_port_settings=",maxmemory-policy=allkeys-s3fifo"
)
SHIFTING = Profile(
    options=(
        *("--consistency", "acknowledged", "--repl-backlog-size", str(FULL_BACKLOG_BYTES)),
        *("--maxmemory", str(SHIFT_MAXMEMORY_BYTES), "--maxmemory-policy", "allkeys-s3fifo"),
    ),
    plain_port_settings=",maxmemory-policy=allkeys-s3fifo",
    hosts=2,
    disk_mb=0,
)
"""A cache for the event `shift-sizes` alone, which therefore always gets a new cluster."""
LONG_NODE_TIMEOUT = attrs.evolve(STORE, options=(*STORE.options, "--cluster-node-timeout", "20000"))
"""For faults that must stay below half the node timeout, even on a busy machine."""
THROTTLED = attrs.evolve(
    STORE, options=(*STORE.options, "--cluster-node-timeout", str(1_000 * SLOW_NODE_TIMEOUT_S))
)
"""For events whose outage is limited to three node timeouts, even on a busy machine."""
SLOW_DISKS = attrs.evolve(THROTTLED, file_system="ext4", has_volumes=True)
WILDCARD_JOINER = attrs.evolve(STORE, host_options=((), ("--bind", "*"), ()))
PLACED = attrs.evolve(STORE, zones=("a", "b", "c"), replicas=1)
REPLICA_PER_ZONE = attrs.evolve(STORE, hosts=4, zones=("a", "b", "c", "a"), replicas=2)
"""Accepts writes without zone `a`, which has half of the hosts."""
# By default, a Redis port would wait for the replicas that these profiles' events stall or cut off.
_ASYNCHRONOUS = ("--consistency", "eventual")
EVENTUAL = Profile(
    options=(*_ASYNCHRONOUS, "--appendonly", "yes", "--cluster-node-timeout", "20000"), hosts=2
)
"""For events that lose nothing despite asynchronous replication. The long node timeout prevents spurious
failovers on a busy machine, and is also how long a failover waits for a crashed primary's files.
"""
SNAPSHOTS = Profile(
    options=(*_ASYNCHRONOUS, "--save", "3600 1", "--appendonly", "no", "--cluster-node-timeout", "5000")
)
"""Asynchronous replication with snapshots as the only files. The node timeout outlasts a replica's stall."""
COMPOSE = Profile(options=(), is_container=True)
LOSSY = Profile(options=_ASYNCHRONOUS)
"""Asynchronous replication without persistence, so a failover loses writes."""
README_STORE = Profile(options=("--nodes", "6", "--replicas", "1"), is_readme=True)
README_CACHE = attrs.evolve(README_STORE, options=(*README_STORE.options, "--cache", "1gb"))
"""The README's two `up` commands, which test the defaults. They must get no further options."""


@attrs.frozen(kw_only=True)
class Capabilities:
    """For each requirement, the reason why this machine cannot meet it; empty if it can."""

    no_hosts: str = ""
    no_disks: str = ""
    no_postgres: str = ""
    no_django: str = ""
    no_storage: str = ""
    no_images: str = ""
    missing_programs: tuple[str, ...] = ()


def probe_capabilities(*, single_host: bool) -> Capabilities:
    """Try to create a network namespace and to mount a file system, and look for PostgreSQL and Django."""
    no_hosts, no_disks = "needs several hosts" if single_host else "", ""
    try:
        Lan(1).close()
    except OSError as exc:
        no_hosts = f"needs network namespaces, which require root and the `ip` command ({exc})"
    try:
        with tempfile.TemporaryDirectory() as folder, private_tmpfs(Path(folder) / "disk", 1):
            pass
    except OSError as exc:
        no_disks = f"needs to mount a tmpfs, which requires root ({exc})"
    return Capabilities(
        no_hosts=no_hosts,
        no_disks=no_disks,
        no_postgres=postgres_problem(),
        no_django="" if find_spec("django") else "needs Django: run `pip install django`",
        no_storage=_storage_problem(),
        no_images=no_disks or _image_problem(),
        missing_programs=tuple(each for each in OPTIONAL_PROGRAMS if shutil.which(each) is None),
    )


def _image_problem() -> str:
    if Path("/dev/loop-control").exists() and shutil.which("mkfs.ext4") and shutil.which("mkfs.xfs"):
        return ""
    return "needs loop devices, and the packages e2fsprogs and xfsprogs"


def _storage_problem() -> str:
    folder = Path(tempfile.gettempdir()).resolve()
    mounts = {Path(each.mountpoint): each.fstype for each in psutil.disk_partitions(all=True)}
    file_system = next((mounts[each] for each in (folder, *folder.parents) if each in mounts), "")
    return f"needs a disk, but {folder} is in a tmpfs: set TMPDIR" if file_system == "tmpfs" else ""


class Deployment(ABC):
    """A running cluster, by default with every kind of port."""

    keyspaces: Sequence[Port] = tuple(KEYSPACES)
    """One port of each keyspace."""
    disks: Sequence[DiskImage] = ()
    """The disk image of each host, if the profile has a file system."""
    profile: Profile
    """Set by the runner."""
    database: SourceDatabase
    """Set by the runner before the first workload that needs PostgreSQL."""

    def __init__(self, hosts: Sequence[LocalHost], port: int = PORT) -> None:
        self.first_host = hosts[0]
        self._load(hosts)
        path = self.first_host.directory.path
        is_secured = bool(open_cluster(path)[1].settings.get("tls-cert-file"))
        self.admin = Access("default", path) if is_secured else None
        self.application = Access(APPLICATION_USER, path) if is_secured else None
        self._addresses = [each.name for each in hosts]
        self._base_port = port
        self.seeds = [
            (each.target.host, each.target.port)
            for each in self.topology.endpoints()
            if each.kind is PortKind.CLUSTER
        ]
        self._first_primaries = {each.shard_id: each.primary_id for each in self.topology.cluster_map.shards}

    @abstractmethod
    def health_problems(self) -> str:
        """Describe the nodes that are not serving or not in sync, or return an empty string."""

    def all_directories(self) -> Sequence[ClusterDirectory]:
        """Return the directories of the hosts, including those that an event may add."""
        return self.directories

    def running_node(self, node_id: str) -> adoption.RunningNode | None:
        """Return a node's process and its `run_id`, or None if the node is not running."""
        directory, plan = self._nodes[node_id]
        record = directory.node_record_file(plan)
        process, run_id = record_holder(record), read_record(record).get("run_id")
        return adoption.RunningNode(process, run_id) if process and run_id else None

    def address(self, port: Port) -> tuple[str, int]:
        """Return the address to which clients of ``port`` connect first."""
        return self._addresses[1 if port is Port.RELAY else 0], self._base_port + _PORT_OFFSETS.get(port, 0)

    def endpoints(self, port: Port) -> list[Endpoint]:
        """Return the addresses of ``port`` on all hosts."""
        endpoints = self.topology.endpoints()
        if port in CLUSTER_PORTS:
            return [each for each in endpoints if each.kind is PortKind.CLUSTER]
        return [each for each in endpoints if each.target.port == self.address(port)[1]]

    def node_network(self) -> AbstractContextManager[None]:
        """Move this thread to a network from which the addresses of `topology` are reachable."""
        return nullcontext()

    @property
    def spare_port(self) -> int:
        """A port number that is free on every host."""
        return self._base_port + _SPARE_OFFSET

    def url(self, address: tuple[str, int], *, as_admin: bool) -> str:
        """Return the URL of an address, with any credentials."""
        access = self.admin if as_admin else self.application
        return access.url(*address) if access else "redis://{}:{}".format(*address)

    def connect(self, port: Port, *, host: str = "", as_admin: bool = True, **settings: Any) -> Cluster[str]:
        """Create a client for a port that uses the Redis protocol, by default at its `address`."""
        default_host, number = self.address(port)
        if access := self.admin if as_admin else self.application:
            settings |= access.client_options
        settings.setdefault("connect_timeout_s", CONNECT_TIMEOUT_S)
        settings |= {"unix_sockets": port is Port.UNIX}
        if port in CLUSTER_PORTS:
            settings["seeds"] = self.seeds
        return Cluster(host or default_host, number, decode_responses=True, **settings)

    def fail_back(self) -> str:
        """Request a switchover to each original primary that has been replaced, and describe those shards."""
        return ", ".join(
            str(self._switch_over(shard, self._first_primaries[shard.shard_id]))
            for shard in self.topology.cluster_map.shards
            if shard.primary_id != self._first_primaries[shard.shard_id]
        )

    def copy_logs(self, target: Path) -> None:
        """Copy the logs and the failover history of all hosts to ``target``."""
        for number, directory in enumerate(self.directories, 1):
            for file in (*directory.path.rglob("*.log"), *directory.path.glob("*.jsonl")):
                copy = target / f"host-{number}" / file.relative_to(directory.path)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(file, copy)

    def _load(self, hosts: Sequence[LocalHost]) -> None:
        self.directories = directories = [each.directory for each in hosts]
        self.topology = Topology(directories)
        self._nodes = {
            plan.node_id: (each, plan) for each in directories for plan in open_cluster(each.path)[1].nodes
        }

    def _switch_over(self, shard: ShardRecord, target: str) -> planned_steps.StepResult:
        if not shard.plain_port:
            return planned_steps.switch_over(self.topology, target)
        # Nodes without slots have no CLUSTER FAILOVER, and a restart promotes any replica that allows it.
        with ExitStack() as stack:
            for node_id in {each.node_id for each in shard.in_sync_set} - {target}:
                exclude = partial(
                    planned_steps.send, self.topology, node_id, "CONFIG", "SET", "cluster-replica-no-failover"
                )
                exclude("yes")
                stack.callback(exclude, "no")
            return planned_steps.restart(self.topology, shard.primary_id)


class MultiHost(Deployment):
    """Hosts in network namespaces. Each runs one node of every shard, and the first runs all primaries."""

    def __init__(self, cluster: HostCluster) -> None:
        self.cluster = cluster
        self.disks = [each.disk for each in cluster.hosts if each.disk]
        super().__init__(cluster.hosts)

    def health_problems(self) -> str:
        return self.cluster.health_problems()


class ReadmeHosts(MultiHost):
    """The README's cluster. Any further hosts have joined it, and run one replica of every shard."""

    keyspaces = (Port.NODE, Port.REDIS)


class PlacedHosts(Deployment):
    """Hosts in zones, with automatic placement.

    Events remove the ``founder``, which created the cluster and runs the ports' primaries. The first host,
    which clients and commands use, is therefore the first that joined.
    """

    def __init__(self, cluster: HostCluster) -> None:
        self.cluster = cluster
        self.founder = cluster.hosts.pop(0)
        cluster.hosts.append(self.founder)
        super().__init__(cluster.hosts)

    def health_problems(self) -> str:
        cluster_map = self.cluster.cluster_map
        if is_placement_pending(cluster_map) or cluster_map.draining_hosts:
            return "the plan is not complete"
        return self.cluster.health_problems()

    def all_directories(self) -> Sequence[ClusterDirectory]:
        return [each.directory for each in (*self.cluster.hosts, *self.cluster.spare_hosts)]

    def fail_back(self) -> str:
        """Leave the primaries to automatic placement."""
        return ""

    def wait_for_plan(self) -> None:
        """Wait until the cluster is healthy and has no plan, and then load its hosts and nodes again.

        Raises:
            RecoveryTimeoutError: The plan did not complete.
        """
        wait_for_health(self.health_problems, PLAN_TIMEOUT_S, RecoveryTimeoutError)
        self._load(self.cluster.hosts)


class SingleHost(Deployment):
    """One host on loopback, with two replicas per shard. It has no relay."""

    def __init__(self, host: LocalHost, port: int, disk: DiskImage | None) -> None:
        self.disks = [disk] if disk else []
        super().__init__([host], port)

    def health_problems(self) -> str:
        return self.first_host.health_problems(replicas=2)


class ComposeService(Deployment):
    """The Compose file's container. Clients reach only its published ports."""

    keyspaces = tuple(PUBLISHED_PORTS)

    def __init__(self, container: Container) -> None:
        self.container = container
        super().__init__([container])

    def health_problems(self) -> str:
        return self.first_host.health_problems(replicas=1)

    def address(self, port: Port) -> tuple[str, int]:
        return self.container.outside.address, PUBLISHED_PORTS[port]

    def endpoints(self, port: Port) -> list[Endpoint]:
        return [Endpoint(PortKind.PROXY, Target(*self.address(port)))]

    def node_network(self) -> AbstractContextManager[None]:
        return self.container.machine.in_namespace()

    def fail_back(self) -> str:
        """Keep the current primaries, because no event depends on their position."""
        return ""


@contextmanager
def deploy(profile: Profile, capabilities: Capabilities) -> Iterator[Deployment]:
    """Run a temporary cluster during the block. Raises `SupervisorError` if it fails to start."""

    def disk(path: Path) -> AbstractContextManager[DiskImage | None]:
        if profile.has_volumes:
            return image_on_volume(path, profile.file_system)
        if profile.file_system:
            return DiskImage(path, profile.file_system)
        if capabilities.no_disks or not profile.disk_mb:
            return nullcontext()
        return private_tmpfs(path, profile.disk_mb)

    if profile.is_container:
        with running_container(profile.options) as container:
            yield ComposeService(container)
        return
    if profile.is_readme:
        with HostCluster(
            profile.hosts,
            (*OPEN_OPTIONS, *_readme_ports(PORT)),
            base_options=profile.options,
            spread=False,
            disk=disk,
        ) as cluster:
            yield ReadmeHosts(cluster)
        return
    options = [*(SECURITY_OPTIONS if profile.is_secured else OPEN_OPTIONS), *_up_options(profile, PORT)]
    if profile.zones:
        # A joining host inherits every port but the metrics port.
        host_options = [
            ("--zone", zone, "--metrics-port", str(PORT + _METRICS_OFFSET)) for zone in profile.zones
        ]
        with HostCluster(
            profile.hosts, options, spread=False, host_options=host_options, spare_count=1, disk=disk
        ) as cluster:
            placed = PlacedHosts(cluster)
            placement = ("--placement", "auto", "--replicas", str(profile.replicas))
            if error := placed.first_host.run_command("up", *placement):
                raise SupervisorError(error)
            placed.wait_for_plan()
            yield placed
        return
    if not capabilities.no_hosts:
        with HostCluster(
            profile.hosts, options, spread=False, host_options=profile.host_options, disk=disk
        ) as cluster:
            yield MultiHost(cluster)
        return
    with ExitStack() as stack:
        host = LocalHost(Path(stack.enter_context(tempfile.TemporaryDirectory())) / "1")
        image, port = (
            stack.enter_context(disk(host.directory.path)),
            find_free_port_range(_METRICS_OFFSET + 1),
        )
        stack.callback(host.close)
        # Unlike closing the host, `down` also stops the processes that have outlived their supervisor.
        stack.callback(host.run_command, "down")
        nodes = ("--nodes", str(3 * SHARDS), "--replicas", "2", "--port", str(port))
        host.start(*nodes, "--save", "", *_up_options(profile, port))
        yield SingleHost(host, port, image)


def _up_options(profile: Profile, base_port: int) -> list[str]:
    ports = {kind: base_port + offset for kind, offset in _PORT_OFFSETS.items()}
    plain = ports[Port.PLAIN]
    return [
        *profile.options,
        # A restart would otherwise replay the commands of all earlier events.
        *("--auto-aof-rewrite-min-size", "1mb"),
        *("--eviction-protect", f"{PROTECTED_PREFIX}*"),
        *("--plain-port", f"{plain}{profile.plain_port_settings}"),
        *_readme_ports(base_port),
        *("--proxy-port", f"{ports[Port.PROXY]}={plain}"),
        *("--memcached-port", f"{ports[Port.MEMCACHED]}={plain}/0"),
        *("--memcached-port", f"{ports[Port.MEMCACHED_PROXY]}=cluster"),
        *("--metrics-port", str(base_port + _METRICS_OFFSET)),
    ]


def _readme_ports(base_port: int) -> list[str]:
    return [
        *("--redis-port", str(base_port + _PORT_OFFSETS[Port.REDIS])),
        *("--cache-port", str(base_port + _PORT_OFFSETS[Port.CACHE])),
    ]

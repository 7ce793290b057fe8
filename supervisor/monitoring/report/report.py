"""The cluster report that `status` shows and `status --json` prints."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Self, get_args

import attrs

from pycluster.cluster.slots import SLOT_COUNT
from pycluster.node.proxy.spec import ProxyPort
from pycluster.supervisor.configuration.port_records import MemcachedPort
from pycluster.supervisor.monitoring.node_problems import FAILED_COMMANDS_PREFIX

if TYPE_CHECKING:
    from pycluster.cluster.messages.local import BusStatus

SERVING, SILENT, STARTING, STOPPED = "serving", "silent", "starting", "stopped"
FAILED = "failed"
"""The state of a failed node on another host, for which no details are available."""
CUT_OFF = "cut off"
"""The state of a running node or witness whose host has no lease."""
REMOVED = "removed"
"""The state of a running node or witness whose host is no longer a member."""
UNKNOWN = "unknown"
"""The state of another host's node, as seen from a host that is cut off or removed."""


@attrs.frozen(kw_only=True)
class Usage:
    """A process's CPU usage in percent of one core since the previous sample, resident memory and uptime."""

    cpu_percent: float
    memory_bytes: int
    uptime_s: float


@attrs.frozen(kw_only=True)
class ProcessReport:
    """A supervised process. `pid` and `usage` are None if it is not running.

    `trouble` is the reason why the previous process exited, if that failure may recur.
    `settings_problem` is as in `NodeReport`.
    """

    pid: int | None
    state: str
    restarts: int = 0
    usage: Usage | None = None
    trouble: str = ""
    settings_problem: str = ""


@attrs.frozen(kw_only=True)
class DatabaseReport:
    """One database's keys, keys with an expiry, and commands per second since the previous sample."""

    number: int
    keys_count: int
    expires_count: int
    commands_per_s: float


@attrs.frozen(kw_only=True)
class NodeReport:
    """A node's identity, data and process. Values that are unknown are None.

    Attributes:
        link: A replica's link to its primary: `up`, `sync` or `down`.
        offset: The replication offset in bytes.
        lag_bytes: How far a replica is behind its primary.
        disk_problem: Describes failed disk writes, if any.
        memory_problem: Describes why the node refuses writes with OOM, if it does.
        memory_warning: Describes a primary or smallest replica that is nearly full and cannot evict.
        memory_advice: A change that would raise the hit rate, if any.
        link_problem: Describes stalled replication, if any.
        settings_problem: Describes the settings that the node lacks, and the reason, if it lacks any.
        settings_version: The version of the cluster-wide settings that the node has applied.
        maxclients: The connection limit; 0 if unknown.
        leads_since_unix_ms: When the node became primary.
        leads_because: Why the node became primary.
        lost_bytes: The writes that a primary's shard lost in failovers during the last day.
        unknown_losses: The shard's failovers during the last day whose loss is unknown.
        lost_unix_ms: The time of the latest known or unknown loss.
        died_in: The command that the node was executing when it last crashed.
        died_unix_ms: The time of that crash.
        plain_port: The plain port of the node's shard; 0 for a shard with slots.
        databases: The databases of a primary behind a plain port.
        trouble: The process's `trouble`, or a message about replicated commands that failed.
        used_bytes: The memory that counts towards `maxmemory_bytes`, plus the allowance of compression.
        maxmemory_bytes: The memory limit in effect, which is the smallest in the shard; 0 for none.
        smallest_node: The address of the node that sets this limit; empty if the shard's limits are equal.
        crash_loss: The kind of the node's shard, and what the node's files would lack after a crash.
        compressed_raw_bytes: The original size of the compressed values.
        compressed_stored_bytes: Their size in memory.
    """

    name: str
    node_id: str
    host: str
    port: int
    role: str | None
    primary: str | None
    slots: tuple[tuple[int, int], ...]
    pid: int | None = None
    state: str
    restarts: int = 0
    cpu_percent: float | None = None
    memory_bytes: int | None = None
    uptime_s: float | None = None
    link: str | None = None
    offset: int | None = None
    lag_bytes: int | None = None
    disk_problem: str = ""
    memory_problem: str = ""
    memory_warning: str = ""
    memory_advice: str = ""
    link_problem: str = ""
    settings_problem: str = ""
    settings_version: int | None = None
    maxclients: int = 0
    leads_since_unix_ms: int | None = None
    leads_because: str = ""
    lost_bytes: int = 0
    unknown_losses: int = 0
    lost_unix_ms: int | None = None
    died_in: str = ""
    died_unix_ms: int | None = None
    plain_port: int = 0
    databases: tuple[DatabaseReport, ...] = ()
    trouble: str = ""
    used_bytes: int = 0
    maxmemory_bytes: int = 0
    smallest_node: str = ""
    maxmemory_policy: str = ""
    crash_loss: str = ""
    compressed_raw_bytes: int = 0
    compressed_stored_bytes: int = 0

    @property
    def slot_count(self) -> int:
        """The number of slots that the node owns."""
        return sum(end - start + 1 for start, end in self.slots)

    @property
    def slot_text(self) -> str:
        """The slot ranges, such as `0-5460`, or the plain port if the primary serves a plain port."""
        if self.plain_port and self.role == "primary":
            return f"port {self.plain_port}"
        return " ".join(str(start) if start == end else f"{start}-{end}" for start, end in self.slots)

    @property
    def has_crashed(self) -> bool:
        """Whether `trouble` describes a crash. The released field also reports failed commands."""
        return bool(self.trouble) and not self.trouble.startswith(FAILED_COMMANDS_PREFIX)


@attrs.frozen(kw_only=True)
class HostSettings:
    """The version of the cluster-wide settings that a host has applied; None if it is unknown.

    `problem` describes why the host lags, if it does. With `has_failed`, it cannot apply node settings.
    """

    name: str
    version: int | None
    problem: str
    has_failed: bool


@attrs.frozen(kw_only=True)
class UnavailableShardReport:
    """Slots (such as `0-5460`) or a plain port that cannot accept writes, and the event that they are waiting
    for.
    """

    slots: str
    waits_for: str
    plain_port: int = 0

    def __str__(self) -> str:
        subject = f"port {self.plain_port}" if self.plain_port else f"slots {self.slots}"
        return f"{subject} cannot accept writes: waiting for {self.waits_for}"


def unavailable_shards(bus: BusStatus | None) -> tuple[UnavailableShardReport, ...]:
    """Return the shards that cannot accept writes, according to the bus."""
    return tuple(
        UnavailableShardReport(
            slots=" ".join(map(str, each.slots)), waits_for=each.waits_for, plain_port=each.plain_port
        )
        for each in (bus.waits if bus else ())
        # A newly created shard has no slots or port yet, so no writes are affected.
        if each.slots or each.plain_port
    )


@attrs.frozen(kw_only=True)
class ClusterReport:
    """The state of one host's part of a cluster, and its view of the other hosts.

    Attributes:
        supervisor_pid: None if no supervisor is running.
        supervisor_answers: False if the supervisor is running but unresponsive.
        elsewhere: The nodes on other hosts.
        versions: The pycluster version of each local process and of each other host, by name.
        hosts_away: The unreachable hosts.
        outage: Why this host cannot serve: it has no lease, or it was removed. Empty otherwise.
        backup_problem: The error of the last scheduled backup, if it failed.
        password_problem: Reports the changed passwords and users that this host's start has not applied.
        description_problem: Reports the ports and duties in which this host differs from the cluster map.
        ended_duties: Reports the backups and followers whose only host has left.
        settings_version: The version of the cluster-wide settings in the cluster map; 0 if there are none.
        host_settings: The progress of each host that has reported its settings.
        memcached_ports: The ports for memcached clients, except those of the proxy.
        proxy_ports: The ports that the proxy serves.
        proxy: The proxy process; None without proxy ports, and in the supervisor's own report.
        proxy_stats: The stats of each port that the proxy serves, by port.
        unix_sockets: The directory of the nodes' Unix sockets; empty if there are none or they belong to
            another cluster.
        replication_stalls: Describes shards that accept writes although running replicas do not receive those
            writes.
        index_faults: Describes the nodes that are rebuilding search indexes, or whose backfill has stalled.
        new_indexes: Describes the other nodes that are building search indexes.
        removed_shard_losses: Describes the recent losses of shards that no longer exist.
        emptied_shards: Describes the shards that have recently got a primary without keys.
        missing_history: Describes the voters that could not be queried, or the history's recent gaps.
        recent_exits: The exit status of each node or proxy that has recently exited for an unknown reason.
        stalled_starts: The names of the processes whose start waits for the disk.
        has_process_fault: A finding degrades the cluster, such as a proxy crash or a reached client limit.
    """

    cluster_id: str
    directory: str
    host: str
    port: int
    supervisor_pid: int | None
    bus: ProcessReport
    nodes: tuple[NodeReport, ...]
    supervisor_answers: bool = True
    waits: tuple[UnavailableShardReport, ...] = ()
    elsewhere: tuple[NodeReport, ...] = ()
    versions: Mapping[str, str] = attrs.field(factory=dict)
    hosts_away: tuple[str, ...] = ()
    outage: str = ""
    backup_problem: str = ""
    password_problem: str = ""
    description_problem: str = ""
    ended_duties: tuple[str, ...] = ()
    settings_version: int = 0
    host_settings: tuple[HostSettings, ...] = ()
    memcached_ports: tuple[MemcachedPort, ...] = ()
    unix_sockets: str = ""
    replication_stalls: tuple[str, ...] = ()
    index_faults: tuple[str, ...] = ()
    new_indexes: tuple[str, ...] = ()
    removed_shard_losses: tuple[str, ...] = ()
    emptied_shards: tuple[str, ...] = ()
    missing_history: tuple[str, ...] = ()
    recent_exits: Mapping[str, int] = attrs.field(factory=dict)
    stalled_starts: tuple[str, ...] = ()
    has_process_fault: bool = False
    proxy_ports: tuple[ProxyPort, ...] = ()
    proxy: ProcessReport | None = None
    proxy_stats: Mapping[str, Mapping[str, Any]] = attrs.field(factory=dict)

    @property
    def all_nodes(self) -> tuple[NodeReport, ...]:
        """The nodes of this host, followed by the nodes of other hosts."""
        return (*self.nodes, *self.elsewhere)

    @property
    def state(self) -> str:
        """The overall health: `ok`, `degraded` or `down`.

        `ok` requires that every node is serving without memory, disk, replication, index or settings
        problems, that every slot and plain port accepts writes, that every host is reachable, that every
        proxy port is served, and that a supervisor is running. `down` means that no node is known to be
        serving, that this host has an `outage`, or that it has no nodes and its bus is stopped. Anything else
        is `degraded`.
        """
        has_faults = bool(self.hosts_away or self.waits or self.replication_stalls or self.index_faults)
        has_faults |= any(each.has_failed for each in self.host_settings) or bool(self.description_problem)
        has_faults |= self.has_process_fault or (self.proxy is not None and self.proxy.state != SERVING)
        if self.outage or (not self.nodes and self.bus.state != SERVING):
            return "down"
        if not self.all_nodes:
            return "degraded" if has_faults else "ok"
        serving = [node for node in self.all_nodes if node.state == SERVING]
        if not serving:
            return "down"
        is_supervised = not self.nodes or (self.supervisor_pid is not None and self.supervisor_answers)
        all_serving = len(serving) == len(self.all_nodes) and not has_faults and is_supervised
        all_healthy = all_serving and not any(
            node.disk_problem or node.memory_problem or node.link_problem or node.settings_problem
            for node in serving
        )
        return "ok" if all_healthy and self.is_fully_served else "degraded"

    @property
    def is_fully_served(self) -> bool:
        """Whether every slot and plain port has a serving primary."""
        primaries = [node for node in self.all_nodes if node.state == SERVING and node.role == "primary"]
        slots = sum(node.slot_count for node in primaries)
        return slots == SLOT_COUNT and self.plain_ports <= {node.plain_port for node in primaries}

    @property
    def plain_ports(self) -> set[int]:
        """The ports that identify this host's shards without slots."""
        return {node.plain_port for node in self.nodes if node.plain_port}

    @property
    def redis_ports(self) -> list[int]:
        """The plain ports for Redis clients and the ports of `--redis-port`: one for each shard without
        slots that Redis clients can use.
        """
        return sorted(self.plain_ports - {each.port for each in self.memcached_ports})

    @property
    def open_plain_ports(self) -> list[int]:
        """The ports of `--plain-port`."""
        proxied = {each.port for each in self.proxy_ports}
        return [port for port in self.redis_ports if port not in proxied]

    def to_plain(self) -> dict[str, Any]:
        """Convert to a dict that can be encoded as JSON or CBOR."""
        return {"state": self.state, **attrs.asdict(self)}

    @classmethod
    def from_plain(cls, fields: Mapping[str, Any]) -> Self:
        """Build a report from the output of `to_plain`."""
        report: Self = _decode(cls, fields)
        return report


def _decode(kind: Any, value: Any) -> Any:
    """Convert a plain value to its annotated type, dropping the unknown fields of a newer supervisor."""
    if isinstance(value, list | tuple):
        return tuple(_decode(get_args(kind)[0], each) for each in value)
    if isinstance(value, dict) and (cls := next(filter(attrs.has, (kind, *get_args(kind))), None)):
        known = (field for field in attrs.fields(cls) if field.name in value)
        return cls(**{field.name: _decode(field.type, value[field.name]) for field in known})
    return value

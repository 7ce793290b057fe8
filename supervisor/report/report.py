"""The cluster report that `status` shows and `status --json` prints."""

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

import attrs
import psutil

from pycluster.cluster.slots import SLOT_COUNT
from pycluster.runtime import clock
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.report.databases import CommandRateMeter, DatabaseReport
from pycluster.supervisor.report.node_replies import ClusterNodesEntry, NodeReply
from pycluster.supervisor.settings.memcached_ports import MemcachedPort

if TYPE_CHECKING:
    from pycluster.cluster.messages.local import BusStatus

SERVING, SILENT, STARTING, RESTARTING, STOPPED = "serving", "silent", "starting", "restarting", "stopped"
FAILED = "failed"
"""The state of a failed node on another host, for which no details are available."""
CUT_OFF = "cut off"
"""The state of a witness that cannot reach a quorum."""
FAILED_COMMANDS_PREFIX = "could not run"
"""The prefix of `trouble` for a replica that failed to execute replicated commands."""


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
    """

    pid: int | None
    state: str
    restarts: int = 0
    usage: Usage | None = None
    trouble: str = ""


@attrs.frozen(kw_only=True)
class NodeReport:
    """A node's identity, data and process. Values that are unknown are None.

    Attributes:
        link: A replica's link to its primary: `up`, `sync` or `down`.
        offset: The replication offset in bytes.
        lag_bytes: How far a replica is behind its primary.
        disk_problem: Describes failed disk writes, if any.
        memory_problem: Describes why the node refuses writes with OOM, if it does.
        memory_advice: A change that would raise the hit rate, if any.
        link_problem: Describes stalled replication, if any.
        maxclients: The connection limit; 0 if unknown.
        leads_since_unix_ms: When the node became primary.
        leads_because: Why the node became primary.
        lost_bytes: The writes that a primary's shard lost in failovers during the last day.
        lost_unix_ms: The time of the latest such loss.
        died_in: The command that the node was executing when it last crashed.
        died_unix_ms: The time of that crash.
        plain_port: The plain port of the node's shard; 0 for a shard with slots.
        databases: The databases of a primary behind a plain port.
        trouble: The process's `trouble`, or a message about replicated commands that failed.
        used_bytes: The memory that counts towards `maxmemory_bytes`.
        maxmemory_bytes: The memory limit; 0 for none.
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
    memory_advice: str = ""
    link_problem: str = ""
    maxclients: int = 0
    leads_since_unix_ms: int | None = None
    leads_because: str = ""
    lost_bytes: int = 0
    lost_unix_ms: int | None = None
    died_in: str = ""
    died_unix_ms: int | None = None
    plain_port: int = 0
    databases: tuple[DatabaseReport, ...] = ()
    trouble: str = ""
    used_bytes: int = 0
    maxmemory_bytes: int = 0
    maxmemory_policy: str = ""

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


def unavailable_shards(bus: "BusStatus | None") -> tuple[UnavailableShardReport, ...]:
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
        backup_problem: The error of the last scheduled backup, if it failed.
        memcached_ports: The ports for memcached clients.
        unix_sockets: The directory of the nodes' Unix sockets; empty if there are none or they belong to
            another cluster.
        replication_stalls: Describes shards that accept writes although running replicas do not receive those
            writes.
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
    backup_problem: str = ""
    memcached_ports: tuple[MemcachedPort, ...] = ()
    unix_sockets: str = ""
    replication_stalls: tuple[str, ...] = ()

    @property
    def all_nodes(self) -> tuple[NodeReport, ...]:
        """The nodes of this host, followed by the nodes of other hosts."""
        return (*self.nodes, *self.elsewhere)

    @property
    def state(self) -> str:
        """The overall health: `ok`, `degraded` or `down`.

        `ok` requires that every node is serving without memory, disk or replication problems, that every slot
        and plain port accepts writes, that every host is reachable, and that a supervisor is running. `down`
        means that no node is known to be serving, or that this host has no nodes and its bus is stopped or
        partitioned. Anything else is `degraded`.
        """
        has_faults = bool(self.hosts_away or self.waits or self.replication_stalls)
        if not self.nodes and self.bus.state != SERVING:
            return "down"
        if not self.all_nodes:
            return "degraded" if has_faults else "ok"
        serving = [node for node in self.all_nodes if node.state == SERVING]
        if not serving:
            return "down"
        is_supervised = not self.nodes or (self.supervisor_pid is not None and self.supervisor_answers)
        all_serving = len(serving) == len(self.all_nodes) and not has_faults and is_supervised
        all_healthy = all_serving and not any(
            node.disk_problem or node.memory_problem or node.link_problem for node in serving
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
        """The plain ports for Redis clients, excluding memcached-only ports."""
        return sorted(self.plain_ports - {each.port for each in self.memcached_ports})

    def to_plain(self) -> dict[str, Any]:
        """Convert to a dict that can be encoded as JSON or CBOR."""
        return {"state": self.state, **attrs.asdict(self)}

    @classmethod
    def from_plain(cls, fields: Mapping[str, Any]) -> Self:
        """Build a report from the output of `to_plain`."""
        values = _known_fields(cls, fields)
        bus = _known_fields(ProcessReport, values.pop("bus"))
        usage = bus.pop("usage")
        return cls(
            waits=tuple(
                UnavailableShardReport(**_known_fields(UnavailableShardReport, each))
                for each in values.pop("waits", ())
            ),
            bus=ProcessReport(**bus, usage=usage and Usage(**_known_fields(Usage, usage))),
            nodes=tuple(map(_node_from_plain, values.pop("nodes"))),
            elsewhere=tuple(map(_node_from_plain, values.pop("elsewhere", ()))),
            hosts_away=tuple(values.pop("hosts_away", ())),
            replication_stalls=tuple(values.pop("replication_stalls", ())),
            memcached_ports=MemcachedPort.deserialize_all(values.pop("memcached_ports", ())) or (),
            **values,
        )


def _node_from_plain(fields: Mapping[str, Any]) -> NodeReport:
    slots = tuple((start, end) for start, end in fields["slots"])
    databases = tuple(
        DatabaseReport(**_known_fields(DatabaseReport, each)) for each in fields.get("databases", ())
    )
    return NodeReport(**{**_known_fields(NodeReport, fields), "slots": slots, "databases": databases})


def _known_fields(kind: type[attrs.AttrsInstance], fields: Mapping[str, Any]) -> dict[str, Any]:
    """Drop the fields that `kind` does not define, as a newer supervisor may send more."""
    names = {field.name for field in attrs.fields(kind)}
    return {name: value for name, value in fields.items() if name in names}


def build_report(
    directory: Path,
    config: ClusterConfig,
    *,
    supervisor_pid: int | None,
    bus: ProcessReport,
    processes: Mapping[str, ProcessReport],
    node_replies: Mapping[str, NodeReply],
    loads: CommandRateMeter | None = None,
) -> ClusterReport:
    """Build the report of a host. Nodes that are being removed are omitted.

    `processes` and `node_replies` are indexed by node id. A node's own reply takes precedence over what other
    nodes report about it. `loads` holds the database counters of the previous sample.
    """
    return ClusterReport(
        cluster_id=config.cluster_id,
        directory=str(directory),
        host=config.host,
        port=config.port,
        supervisor_pid=supervisor_pid,
        bus=bus,
        nodes=tuple(
            _node_report(config, plan, processes[plan.node_id], node_replies, loads or CommandRateMeter())
            for plan in config.active_nodes
        ),
        elsewhere=remote_node_reports(config, node_replies),
        memcached_ports=config.open_memcached_ports,
    )


def remote_node_reports(
    config: ClusterConfig, node_replies: Mapping[str, NodeReply]
) -> tuple[NodeReport, ...]:
    """Build the reports of the nodes on other hosts from the local nodes' replies."""
    local_names = {plan.node_id: plan.name for plan in config.active_nodes}
    roles = {
        node_id: role for node_reply in node_replies.values() for node_id, role in node_reply.roles.items()
    }
    reports = []
    for node_id, role in roles.items():
        if node_id in local_names:
            continue
        host, _, port = role.address.rpartition(":")
        primary_id = role.primary_id or ""
        primary = roles.get(primary_id)
        reports.append(
            NodeReport(
                name=role.address,
                node_id=node_id,
                host=host,
                port=int(port or 0),
                role=role.role,
                primary=local_names.get(primary_id) or (primary.address if primary else role.primary_id),
                slots=role.slots,
                state=_remote_state(role),
            )
        )
    return tuple(sorted(reports, key=lambda node: (node.host, node.port)))


def _remote_state(role: ClusterNodesEntry) -> str:
    if role.flags & {"fail", "fail?"}:
        return FAILED
    return SERVING if role.is_connected else SILENT


def _node_report(
    config: ClusterConfig,
    plan: NodePlan,
    process: ProcessReport,
    node_replies: Mapping[str, NodeReply],
    loads: CommandRateMeter,
) -> NodeReport:
    role = _role_of(plan.node_id, node_replies)
    node_reply = node_replies.get(plan.node_id)
    replication = node_reply.replication if node_reply else None
    primary_plan = _primary_of(config, role)
    primary = node_replies.get(primary_plan.node_id) if primary_plan else None
    lag_bytes = None
    if replication and replication.link == "up" and primary and primary.replication:
        # The two offsets were sampled at different times, so the difference may be negative.
        lag_bytes = max(primary.replication.offset - replication.offset, 0)
    return NodeReport(
        name=plan.name,
        node_id=plan.node_id,
        host=config.host,
        port=plan.port,
        role=role.role if role else None,
        primary=primary_plan.name if primary_plan else _primary_address(role, node_replies),
        slots=role.slots if role else (),
        pid=process.pid,
        state=process.state,
        restarts=process.restarts,
        trouble=process.trouble or _failed_commands_message(node_reply),
        link=replication.link if replication else None,
        offset=replication.offset if replication else None,
        lag_bytes=lag_bytes,
        plain_port=plan.plain_port,
        databases=_database_reports(node_reply, process, loads),
        **(attrs.asdict(process.usage) if process.usage else {}),
        **({name: getattr(node_reply, name) for name in _COPIED_FIELDS} if node_reply else {}),
    )


_COPIED_FIELDS = (
    "disk_problem",
    "memory_problem",
    "memory_advice",
    "link_problem",
    "maxclients",
    "used_bytes",
    "maxmemory_bytes",
    "maxmemory_policy",
)
"""The fields that are copied unchanged from `NodeReply` to `NodeReport`."""


def _failed_commands_message(node_reply: NodeReply | None) -> str:
    """Describe the replicated commands that a replica failed to execute, if any."""
    if node_reply is None or not node_reply.failed_commands:
        return ""
    return (
        f"{FAILED_COMMANDS_PREFIX} {node_reply.failed_commands} commands replicated from its primary; "
        "see its log for details"
    )


def _database_reports(
    node_reply: NodeReply | None, process: ProcessReport, loads: CommandRateMeter
) -> tuple[DatabaseReport, ...]:
    """Return the database reports of a primary behind a plain port."""
    if (
        node_reply is None
        or not node_reply.databases
        or node_reply.roles[node_reply.myself].role != "primary"
    ):
        return ()
    return loads.read(f"{process.pid} {node_reply.myself}", node_reply.databases, node_reply.uptime_s)


def _primary_of(config: ClusterConfig, role: ClusterNodesEntry | None) -> NodePlan | None:
    """Return a replica's primary if it is on this host."""
    if role is None or role.role == "primary":
        return None
    named = (role.primary_id, role.primary_port)
    return next((plan for plan in config.nodes if plan.node_id == named[0] or plan.port == named[1]), None)


def _primary_address(role: ClusterNodesEntry | None, node_replies: Mapping[str, NodeReply]) -> str | None:
    """Return the address of a replica's remote primary, or its id if the address is unknown."""
    if role is None or role.primary_id is None:
        return None
    named = (node_reply.roles.get(role.primary_id) for node_reply in node_replies.values())
    return next((each.address for each in named if each is not None and each.address), role.primary_id)


def _role_of(node_id: str, node_replies: Mapping[str, NodeReply]) -> ClusterNodesEntry | None:
    if node_id in node_replies:
        return node_replies[node_id].roles.get(node_id)
    return next((view.roles[node_id] for view in node_replies.values() if node_id in view.roles), None)


class UsageMeter:
    """Measures the resource usage of processes. Keeps each previous sample to compute the CPU percentage."""

    def __init__(self) -> None:
        self._processes: dict[int, psutil.Process] = {}

    def read(self, pid: int) -> Usage | None:
        """Return a process's usage, or None if it has exited. The first CPU percentage covers its whole
        lifetime.
        """
        process = self._processes.get(pid)
        try:
            if process is None or not process.is_running():
                return self._first_sample(pid)
            with process.oneshot():
                return Usage(
                    cpu_percent=process.cpu_percent(),
                    memory_bytes=process.memory_info().rss,
                    uptime_s=_age_s(process),
                )
        except psutil.Error:
            self._processes.pop(pid, None)
            return None

    def _first_sample(self, pid: int) -> Usage:
        process = psutil.Process(pid)
        process.cpu_percent()
        times, age_s = process.cpu_times(), _age_s(process)
        self._processes[pid] = process
        return Usage(
            cpu_percent=round(100 * (times.user + times.system) / max(age_s, 0.01), 1),
            memory_bytes=process.memory_info().rss,
            uptime_s=age_s,
        )


def _age_s(process: psutil.Process) -> float:
    return round(max(clock.unix_ms() / 1000 - process.create_time(), 0.0), 3)

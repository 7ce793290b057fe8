"""The status probe that fetches a node's state and its view of the cluster. No I/O."""

from collections.abc import Mapping, Sequence

import attrs
import hiredis

from pycluster.runtime.parsing.info import PARSE_ERRORS
from pycluster.runtime.parsing.info import parse_info_fields as parse_info_fields
from pycluster.runtime.parsing.text import split_lines
from pycluster.supervisor.report.databases import DatabaseState, parse_databases
from pycluster.supervisor.report.node_problems import (
    disk_problem,
    link_problem,
    memory_advice,
    memory_problem,
)

_INFO_COMMAND = (
    "INFO",
    "server",
    "clients",
    "memory",
    "replication",
    "persistence",
    "keyspace",
    "stats",
    "errorstats",
    "advice",
)
_PLAIN_PORT_INFO_COMMAND = (*_INFO_COMMAND, "databases")


class ProbeError(Exception):
    """The node is unreachable or sent an invalid reply."""


@attrs.frozen(kw_only=True)
class ClusterNodesEntry:
    """One line of CLUSTER NODES. A replica behind a plain port knows only its primary's port.

    `address` is the `host:port` advertised to clients. `is_connected` is False if the node's link is
    disconnected, so that its health is unknown.
    """

    node_id: str
    role: str
    primary_id: str | None
    slots: tuple[tuple[int, int], ...]
    flags: frozenset[str]
    primary_port: int = 0
    address: str = ""
    is_connected: bool = True


@attrs.frozen(kw_only=True)
class ReplicationState:
    """A node's replication offset in bytes, and the state of its link to the primary.

    `link` is `up`, `sync` during a full sync, or `down`. It is None for a primary.
    """

    offset: int
    link: str | None


@attrs.frozen(kw_only=True)
class NodeReply:
    """A node's reply to the status probe.

    Attributes:
        state_ok: Whether the node considers the cluster available.
        myself: The node's own id.
        roles: All nodes that it knows, by id.
        is_loading: It is loading its files, which may take long.
        is_saving: It is writing a snapshot or rewriting its AOF.
        awaits_replicas: It is waiting for its replicas before a shutdown or switchover.
        disk_problem: Describes failed disk writes, if any.
        memory_problem: Describes why it refuses writes with OOM, if it does.
        memory_advice: A change that would raise its hit rate, if any.
        link_problem: Describes stalled replication, if any.
        failed_commands: The number of replicated commands that it failed to execute.
        maxclients: Its connection limit; 0 if not reported.
        databases: The database counters of a node behind a plain port.
        uptime_s: The period that the database counters cover.
        cluster_map_version: The newest cluster map version that it knows; 0 if not reported.
        used_bytes: The memory that counts towards `maxmemory_bytes`.
        maxmemory_bytes: Its memory limit; 0 for none.
    """

    state_ok: bool
    myself: str
    roles: dict[str, ClusterNodesEntry]
    replication: ReplicationState | None = None
    is_loading: bool = False
    is_saving: bool = False
    awaits_replicas: bool = False
    disk_problem: str = ""
    memory_problem: str = ""
    memory_advice: str = ""
    link_problem: str = ""
    failed_commands: int = 0
    maxclients: int = 0
    databases: Mapping[int, DatabaseState] = attrs.field(factory=dict)
    uptime_s: int = 0
    cluster_map_version: int = 0
    used_bytes: int = 0
    maxmemory_bytes: int = 0
    maxmemory_policy: str = ""


def probe_commands(*, is_plain: bool = False) -> list[tuple[str, ...]]:
    """Return the commands of the status probe. A node behind a plain port has no cluster commands."""
    if is_plain:
        return [_PLAIN_PORT_INFO_COMMAND]
    return [("CLUSTER", "INFO"), ("CLUSTER", "NODES"), _INFO_COMMAND]


def parse_probe_replies(replies: Sequence[object], *, is_plain: bool = False) -> NodeReply:
    """Parse the replies to `probe_commands`. Raise `ProbeError` if one is invalid."""
    for reply in replies:
        if not isinstance(reply, str):
            is_error = isinstance(reply, hiredis.ReplyError)
            raise ProbeError(str(reply) if is_error else f"unexpected reply {reply!r:.200}")
    texts = map(str, replies)
    try:
        return parse_plain_port_reply(*texts) if is_plain else parse_reply(*texts)
    except PARSE_ERRORS as exc:
        raise ProbeError(f"malformed INFO field: {exc!r:.200}") from exc


def parse_reply(info: str, nodes: str, replication: str) -> NodeReply:
    """Parse the replies to CLUSTER INFO, CLUSTER NODES and INFO. `replication` holds all requested INFO
    sections.

    Raises:
        ProbeError: a reply is malformed.
    """
    roles = {role.node_id: role for role in map(_parse_cluster_nodes_line, split_lines(nodes))}
    myself = next((role.node_id for role in roles.values() if "myself" in role.flags), None)
    if myself is None:
        raise ProbeError("the node does not list itself")
    node_reply = _node_reply(
        "cluster_state:ok" in info.split(), myself, roles, parse_info_fields(replication)
    )
    return attrs.evolve(
        node_reply, cluster_map_version=int(parse_info_fields(info).get("cluster_current_epoch", "0"))
    )


def parse_plain_port_reply(info: str) -> NodeReply:
    """Parse the INFO of a node behind a plain port, which knows only itself and its primary. Raise
    `ProbeError` if it is malformed.
    """
    fields = parse_info_fields(info)
    try:
        node_id, is_primary = fields["node_id"], fields["role"] == "master"
        primary_port = 0 if is_primary else int(fields["master_port"])
        databases = parse_databases(fields)
    except (KeyError, ValueError) as exc:
        raise ProbeError(f"not a node behind a plain port: {info!s:.200}") from exc
    role = ClusterNodesEntry(
        node_id=node_id,
        role="primary" if is_primary else "replica",
        primary_id=None,
        slots=(),
        flags=frozenset(),
        primary_port=primary_port,
    )
    # A replica without a primary has not received its role yet.
    node_reply = _node_reply(is_primary or primary_port > 0, node_id, {node_id: role}, fields)
    return attrs.evolve(node_reply, databases=databases, uptime_s=int(fields.get("uptime_in_seconds", "0")))


def _node_reply(
    state_ok: bool, myself: str, roles: dict[str, ClusterNodesEntry], fields: Mapping[str, str]
) -> NodeReply:
    return NodeReply(
        state_ok=state_ok,
        myself=myself,
        roles=roles,
        replication=_parse_replication(fields),
        is_loading=fields.get("loading") == "1",
        is_saving="1" in (fields.get("rdb_bgsave_in_progress"), fields.get("aof_rewrite_in_progress")),
        awaits_replicas=fields.get("shutdown_in_milliseconds", "0") != "0"
        or fields.get("master_failover_state") == "waiting-for-sync",
        disk_problem=disk_problem(fields),
        memory_problem=memory_problem(fields),
        memory_advice=memory_advice(fields),
        link_problem=link_problem(fields),
        failed_commands=int(fields.get("master_commands_not_run", "0")),
        maxclients=int(fields.get("maxclients", "0")),
        used_bytes=int(fields.get("used_memory", "0")),
        maxmemory_bytes=int(fields.get("maxmemory", "0")),
        maxmemory_policy=fields.get("maxmemory_policy", ""),
    )


def _parse_replication(fields: Mapping[str, str]) -> ReplicationState:
    try:
        offset = int(fields["master_repl_offset"])
        if fields["role"] != "slave":
            return ReplicationState(offset=offset, link=None)
        is_loading = fields.get("master_sync_in_progress") == "1"
        return ReplicationState(offset=offset, link="sync" if is_loading else fields["master_link_status"])
    except (KeyError, ValueError) as exc:
        raise ProbeError(f"malformed INFO replication reply: {fields!s:.200}") from exc


def pack_command(args: tuple[str, ...]) -> bytes:
    """Encode a command in RESP."""
    # The hiredis type stub declares a one-element tuple.
    packed: bytes = hiredis.pack_command(args)  # type: ignore[arg-type]
    return packed


def _parse_cluster_nodes_line(line: str) -> ClusterNodesEntry:
    fields = line.split(" ")
    try:
        node_id, flags, primary_id = fields[0], frozenset(fields[2].split(",")), fields[3]
        # A bracketed slot is being migrated. The owner also includes the slot in its regular slot list.
        slots = tuple(_parse_range(text) for text in fields[8:] if text and not text.startswith("["))
    except (IndexError, ValueError) as exc:
        raise ProbeError(f"malformed CLUSTER NODES line: {line!r}") from exc
    return ClusterNodesEntry(
        node_id=node_id,
        role="primary" if "master" in flags else "replica",
        primary_id=None if primary_id == "-" else primary_id,
        slots=slots,
        flags=flags,
        address=fields[1].partition("@")[0],
        is_connected=fields[7] == "connected",
    )


def _parse_range(text: str) -> tuple[int, int]:
    start, _, end = text.partition("-")
    return int(start), int(end or start)

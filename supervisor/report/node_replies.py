"""The conversation in which a node describes itself and the cluster. No I/O."""

from collections.abc import Mapping

import attrs
import hiredis

from pycluster.runtime.info import UNREADABLE
from pycluster.runtime.info import info_fields as info_fields
from pycluster.runtime.text import lines_of
from pycluster.supervisor.report.databases import DatabaseState, parse_databases
from pycluster.supervisor.report.node_problems import (
    disk_problem,
    link_problem,
    memory_advice,
    memory_problem,
)

# Replies beyond this are no answer to CLUSTER NODES, even with a thousand nodes and scattered slots.
REPLY_BYTES_MAX = 4 * 1024 * 1024
REPLIES = 3
_INFO = (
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
_INFO_PLAIN = (*_INFO, "databases")


class ProbeError(Exception):
    """The node cannot be reached, or gives an invalid answer."""


@attrs.frozen(kw_only=True)
class NodeRole:
    """One line of CLUSTER NODES; a replica behind a plain port knows only the port of its primary.

    ``address`` is ``host:port``, as clients are told. ``is_heard`` is False if nobody knows whether the node
    is up.
    """

    node_id: str
    role: str
    primary_id: str | None
    slots: tuple[tuple[int, int], ...]
    flags: frozenset[str]
    primary_port: int = 0
    address: str = ""
    is_heard: bool = True

    @property
    def slot_count(self) -> int:
        """Number of slots the node owns."""
        return sum(end - start + 1 for start, end in self.slots)


@attrs.frozen(kw_only=True)
class ReplicationState:
    """How far a node's data is, in bytes of its shard's stream; ``link`` is that of a replica.

    ``link`` is ``up``, ``sync`` while the primary sends all its data, or ``down``; None in a primary.
    """

    offset: int
    link: str | None


@attrs.frozen(kw_only=True)
class NodeReply:
    """A node's answer: whether the cluster serves, who the node is, who the others are, and how far its data
    is.

    ``is_loading``: it reads its files, which may take long. ``is_saving``: it writes them.
    ``awaits_replicas``: it is about to end. ``disk_problem``: what it could not write the last time it tried;
    empty if all is well. ``memory_problem``: that it refuses writes for lack of memory.
    ``memory_advice``: what would let it find more keys. ``link_problem``:
    that its link with the primary makes no progress, or that with a replica. ``not_run``: how many commands
    of its primary it could not run. ``maxclients``: how many clients it accepts, 0 if it does not say.
    ``databases`` are those behind a plain port, and ``uptime_s`` is how long the process has counted their
    commands. ``charter_version`` is the newest that the node has heard of, 0 if it does not say.
    ``used_bytes`` is what counts towards ``maxmemory_bytes``, which is 0 without a limit.
    """

    state_ok: bool
    myself: str
    roles: dict[str, NodeRole]
    replication: ReplicationState | None = None
    is_loading: bool = False
    is_saving: bool = False
    awaits_replicas: bool = False
    disk_problem: str = ""
    memory_problem: str = ""
    memory_advice: str = ""
    link_problem: str = ""
    not_run: int = 0
    maxclients: int = 0
    databases: Mapping[int, DatabaseState] = attrs.field(factory=dict)
    uptime_s: int = 0
    charter_version: int = 0
    used_bytes: int = 0
    maxmemory_bytes: int = 0
    maxmemory_policy: str = ""


class Conversation:
    """Sends CLUSTER INFO, CLUSTER NODES and INFO replication in one write; feed it the bytes that come back.

    A node behind a plain port knows nothing of clusters, so only INFO is used.
    """

    def __init__(self, *, is_plain: bool = False) -> None:
        self._is_plain = is_plain
        self._reader = hiredis.Reader(encoding="utf-8", errors="replace")
        self._replies: list[str] = []
        self._received_bytes = 0
        asked = [_INFO_PLAIN] if is_plain else [("CLUSTER", "INFO"), ("CLUSTER", "NODES"), _INFO]
        self.request = b"".join(map(pack_words, asked))

    def feed(self, data: bytes) -> NodeReply | None:
        """The node's answer once all replies are in; raises ProbeError if a reply is invalid."""
        self._received_bytes += len(data)
        if not data or self._received_bytes > REPLY_BYTES_MAX:
            raise ProbeError("the node closed the connection" if not data else "the reply is too long")
        self._reader.feed(data)
        try:
            while (reply := self._reader.gets()) is not False:
                self._take(reply)
        except hiredis.ProtocolError as exc:
            raise ProbeError(str(exc)) from exc
        if len(self._replies) < (1 if self._is_plain else REPLIES):
            return None
        try:
            return parse_plain(self._replies[0]) if self._is_plain else parse_reply(*self._replies)
        except UNREADABLE as exc:
            raise ProbeError(f"malformed INFO field: {exc!r:.200}") from exc

    def _take(self, reply: object) -> None:
        if isinstance(reply, hiredis.ReplyError):
            raise ProbeError(str(reply))
        elif isinstance(reply, str):
            self._replies.append(reply)
        else:
            raise ProbeError(f"unexpected reply {reply!r}")


def parse_reply(info: str, nodes: str, replication: str) -> NodeReply:
    """Read the texts of the three replies; ``replication`` has more sections of INFO around it.

    Raises:
        ProbeError: they do not have that form.
    """
    roles = {role.node_id: role for role in map(_parse_line, lines_of(nodes))}
    myself = next((role.node_id for role in roles.values() if "myself" in role.flags), None)
    if myself is None:
        raise ProbeError("the node does not list itself")
    node_reply = _node_reply("cluster_state:ok" in info.split(), myself, roles, info_fields(replication))
    return attrs.evolve(node_reply, charter_version=int(info_fields(info).get("cluster_current_epoch", "0")))


def parse_plain(info: str) -> NodeReply:
    """Read the reply of a node behind a plain port, which knows itself and its primary; raises ProbeError."""
    fields = info_fields(info)
    try:
        node_id, is_primary = fields["node_id"], fields["role"] == "master"
        primary_port = 0 if is_primary else int(fields["master_port"])
        databases = parse_databases(fields)
    except (KeyError, ValueError) as exc:
        raise ProbeError(f"not a node behind a plain port: {info!s:.200}") from exc
    role = NodeRole(
        node_id=node_id,
        role="primary" if is_primary else "replica",
        primary_id=None,
        slots=(),
        flags=frozenset(),
        primary_port=primary_port,
    )
    # A replica that has no primary yet has not heard of its place.
    node_reply = _node_reply(is_primary or primary_port > 0, node_id, {node_id: role}, fields)
    return attrs.evolve(node_reply, databases=databases, uptime_s=int(fields.get("uptime_in_seconds", "0")))


def _node_reply(
    state_ok: bool, myself: str, roles: dict[str, NodeRole], fields: Mapping[str, str]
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
        not_run=int(fields.get("master_commands_not_run", "0")),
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
        raise ProbeError(f"not a reply to INFO replication: {fields!s:.200}") from exc


def pack_words(words: tuple[str, ...]) -> bytes:
    """Encode a command in RESP."""
    # hiredis annotates its argument as a tuple of one.
    packed: bytes = hiredis.pack_command(words)  # type: ignore[arg-type]
    return packed


def _parse_line(line: str) -> NodeRole:
    fields = line.split(" ")
    try:
        node_id, flags, primary_id = fields[0], frozenset(fields[2].split(",")), fields[3]
        # A slot in brackets is on its way to or from another node; its owner lists it as owned as well.
        slots = tuple(_parse_range(text) for text in fields[8:] if text and not text.startswith("["))
    except (IndexError, ValueError) as exc:
        raise ProbeError(f"not a line of CLUSTER NODES: {line!r}") from exc
    return NodeRole(
        node_id=node_id,
        role="primary" if "master" in flags else "replica",
        primary_id=None if primary_id == "-" else primary_id,
        slots=slots,
        flags=flags,
        address=fields[1].partition("@")[0],
        is_heard=fields[7] == "connected",
    )


def _parse_range(text: str) -> tuple[int, int]:
    start, _, end = text.partition("-")
    return int(start), int(end or start)

"""Finds inconsistencies between the hosts, nodes and slots of a running cluster, for `doctor`. No I/O."""

import shlex
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TypeAlias

import attrs

from pycluster.cluster.map.slot_changes import CloseSlots
from pycluster.cluster.messages.local import ReplicationStall, ShardWait
from pycluster.cluster.slots import SlotRange, compress_to_ranges, to_bitset
from pycluster.cluster.view import WILDCARD_HOSTS, ClusterView, NodeId, NodeRecord, OpenSlot, Role
from pycluster.supervisor.diagnostics.findings import Finding
from pycluster.supervisor.diagnostics.remedies import (
    CommandFormatter,
    Remedy,
    remote_host_remedy,
    restart_cluster_remedy,
    restart_node_remedy,
    start_cluster_remedy,
)
from pycluster.supervisor.diagnostics.slot_ranges import format_slots, unassigned_slots
from pycluster.supervisor.hints import program_name, url_host
from pycluster.supervisor.report.node_replies import NodeReply
from pycluster.supervisor.wording import join_truncated

Users: TypeAlias = frozenset[str]
"""The lines of ACL LIST."""
BUS_NAME = "bus"


@attrs.frozen(kw_only=True)
class NodeProbe:
    """The state that one node reports.

    Attributes:
        version: The node's cluster map version; 0 if not reported.
        slots: The slots of each primary, according to this node.
        stray: Slots in which the node has keys without owning them.
        users: The node's ACL users; None if not reported.
        reply: The full reply, including the problems in INFO.
    """

    version: int
    slots: Mapping[NodeId, tuple[SlotRange, ...]]
    stray: frozenset[int] = frozenset()
    users: Users | None = None
    reply: NodeReply | None = None


@attrs.frozen(kw_only=True)
class ClusterProbe:
    """The replies of the bus and all nodes in one round of checks.

    Attributes:
        bus_version: The bus's cluster map version; None if it did not respond.
        waits: The shards that cannot accept writes, with the reason, according to the bus.
        stalls: Writable shards whose replication has stalled, according to the bus.
        nodes: The replies by node id; None for a node that did not respond.
    """

    bus_version: int | None
    waits: Sequence[ShardWait] = ()
    stalls: Sequence[ReplicationStall] = ()
    nodes: Mapping[NodeId, NodeProbe | None]


@attrs.frozen(kw_only=True)
class CheckContext:
    """The cluster according to the newest view.

    Attributes:
        names: The names of this host's nodes, by id.
        wants_replicas: Whether the cluster was created with replicas.
        recovery_remedies: The remedy for each local process if it is unresponsive, by node id or `BUS_NAME`.
        ack_replicas: The number of acknowledgements per write; 0 in eventual mode.
        cli: The `redis-cli` command with the options that this cluster requires.
    """

    view: ClusterView
    names: Mapping[NodeId, str]
    wants_replicas: bool
    recovery_remedies: Mapping[str, Remedy] = attrs.field(factory=dict)
    ack_replicas: int = 0
    cli: str = "redis-cli"

    def node_name(self, node: NodeRecord) -> str:
        """Return a node's display name, which is its address for a node on another host."""
        return self.names.get(node.node_id) or f"{node.host}:{node.port}"

    def node_name_by_id(self, node_id: NodeId) -> str:
        """Return the display name of a node that may have left the cluster."""
        node = self.view.get(node_id)
        return f"node {node_id:.8}, which has left the cluster" if node is None else self.node_name(node)

    @property
    def fix_slots_remedy(self) -> Remedy:
        """The `redis-cli --cluster fix` remedy, for partially migrated or unassigned slots."""
        node = next(node for node in self.view.nodes if not node.plain_port)
        command = f"{self.cli} --cluster fix {shlex.quote(address_of(node))}"
        return Remedy("repair the slots", command, needs_supervisor=True)

    def restart_remedy(self, node: NodeRecord, format_cmd: CommandFormatter) -> Remedy:
        """Return the remedy that restarts a local or remote node."""
        if node.node_id in self.names:
            return restart_node_remedy(self.node_name(node), format_cmd)
        return remote_host_remedy(node.bus_host, f"restart {node.port}")

    def recovery_remedy(self, node: NodeRecord, format_cmd: CommandFormatter) -> Remedy:
        """Return the remedy for an unresponsive local or remote node."""
        if node.node_id in self.names:
            return self.recovery_remedies.get(node.node_id) or self.restart_remedy(node, format_cmd)
        return Remedy(
            f"run `{program_name()} up --detach` on {node.bus_host}; if the node is running there, allow "
            f"connections to {address_of(node)} in firewalls and routes"
        )

    def add_replica_remedy(self, primary: NodeRecord, format_cmd: CommandFormatter) -> Remedy:
        """Return the remedy that adds a replica to a local or remote primary."""
        command = f"add-node --replica-of {self.names.get(primary.node_id) or address_of(primary)}"
        if not self.names:
            return remote_host_remedy("a host with nodes", command)
        return Remedy("add a replica", format_cmd(command), needs_supervisor=True)


def address_of(node: NodeRecord) -> str:
    """The ``HOST:PORT`` at which a node accepts connections."""
    host = node.bus_host if node.host in WILDCARD_HOSTS and node.bus_port else node.host
    return f"{url_host(host or '127.0.0.1')}:{node.port}"


def check_shards(cluster: CheckContext, format_cmd: CommandFormatter) -> Iterator[Finding]:
    """Find unassigned slots, shards without a replica, and shards without a replica on another host."""
    view = cluster.view
    if view.sharded.nodes and (
        free := unassigned_slots(slots for node in view.nodes for slots in node.slots)
    ):
        yield Finding(
            kind="no-owner",
            where=format_slots(free),
            problem="not assigned to any shard",
            remedy=cluster.fix_slots_remedy,
        )
    primaries = [node for node in view.nodes if node.role is Role.PRIMARY and (node.slots or node.plain_port)]
    wants_replicas = cluster.wants_replicas or any(node.role is Role.REPLICA for node in view.nodes)
    has_other_hosts = len({(node.bus_host, node.bus_port) for node in view.nodes if node.bus_port}) > 1
    for primary in primaries:
        name, replicas = cluster.node_name(primary), view.replicas_of(primary)
        if not replicas and wants_replicas:
            remedy = cluster.add_replica_remedy(primary, format_cmd)
            yield Finding(kind="no-copy", where=name, problem="this primary has no replica", remedy=remedy)
        elif replicas and has_other_hosts and all(on_same_host(primary, each) for each in replicas):
            problem = "this primary and all its replicas are on the same host"
            remedy = remote_host_remedy(
                f"a host other than {primary.bus_host}", f"add-node --replica-of {address_of(primary)}"
            )
            yield Finding(kind="one-host", where=name, problem=problem, remedy=remedy)


def check_replies(
    cluster: CheckContext, probe: ClusterProbe, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    """Find a bus or nodes that are unresponsive or disagree with the rest of the cluster."""
    versions = [answer.version for answer in probe.nodes.values() if answer is not None]
    newest = max([cluster.view.current_epoch, probe.bus_version or 0, *versions])
    if probe.bus_version is None:
        remedy = cluster.recovery_remedies.get(BUS_NAME) or start_cluster_remedy(format_cmd)
        yield Finding(kind="silent", where="bus", problem="not responding", remedy=remedy)
    elif probe.bus_version < newest:
        remedy = restart_cluster_remedy(format_cmd)
        if any(node.node_id not in cluster.names for node in cluster.view.nodes):
            remedy = Remedy("allow connections between the bus ports of all hosts in firewalls and routes")
        problem = _outdated_message(probe.bus_version, newest)
        yield Finding(kind="old-version", where="bus", problem=problem, remedy=remedy)
    for node in cluster.view.nodes:
        if node.node_id in probe.nodes:
            yield from _check_node(cluster, node, probe.nodes[node.node_id], newest, format_cmd)


def check_users(
    cluster: CheckContext,
    probe: ClusterProbe,
    format_cmd: CommandFormatter,
    configured_users: Callable[[str], Users],
    *,
    has_file: bool = False,
) -> Iterator[Finding]:
    """Find nodes whose users differ from the majority, and configured users that no node has.

    Users diverge after CONFIG SET requirepass or ACL SETUSER on a single node. `configured_users` returns the
    users that the named node would have after a restart. Users from an ACL file (`has_file`) cannot be
    changed with `pycluster acl`.
    """
    users_by_node = {
        node.node_id: answer.users
        for node in cluster.view.nodes
        if (answer := probe.nodes.get(node.node_id)) is not None and answer.users is not None
    }
    if len(set(users_by_node.values())) < 2:
        if local := next((node_id for node_id in cluster.names if node_id in users_by_node), None):
            yield from _check_missing_users(
                users_by_node[local], configured_users(cluster.names[local]), format_cmd
            )
        return
    counts = Counter(users_by_node.values())
    [(expected, count), (_other, next_count), *_rest] = counts.most_common()
    if count == next_count and cluster.names:
        # Break a tie in favour of the configured users.
        at_start = configured_users(next(iter(cluster.names.values())))
        expected = at_start if counts[at_start] == count else expected
    for node in cluster.view.nodes:
        if (users := users_by_node.get(node.node_id, expected)) != expected:
            names = sorted(_user_names(users ^ expected))
            name = cluster.node_name(node)
            if node.node_id not in cluster.names or configured_users(name) == expected:
                remedy = cluster.restart_remedy(node, format_cmd)
            elif has_file:
                remedy = Remedy(
                    f"correct {join_truncated(names)} in the ACL file, then run `ACL LOAD` on every node"
                )
            else:
                remedy = _align_users_remedy(users, expected, format_cmd)
            yield Finding(
                kind="users",
                where=name,
                problem=f"the password or rules of {join_truncated(names)} differ from those on most nodes",
                remedy=remedy,
            )


def _user_names(users: Users) -> set[str]:
    return {line.split(" ", 2)[1] for line in users if line.startswith("user ")}


def _check_missing_users(
    running: Users, configured: Users, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    """Report configured users that all nodes lack, as after a change that every node refused."""
    if missing := sorted(_user_names(configured) - _user_names(running)):
        yield Finding(
            kind="users",
            where="all nodes",
            problem=f"configured users are missing: {join_truncated(missing)}",
            remedy=Remedy("restart all nodes", format_cmd("restart --rolling"), needs_supervisor=True),
        )


def _align_users_remedy(users: Users, expected: Users, format_cmd: CommandFormatter) -> Remedy:
    """Return the remedy that aligns the users of all nodes, when the majority differs from the
    configuration.
    """
    if extra_users := sorted(_user_names(users) - _user_names(expected)):
        command = format_cmd(f"acl delete {shlex.join(extra_users)}")
        return Remedy(f"delete {join_truncated(extra_users)} on all nodes", command, needs_supervisor=True)
    differing = min(_user_names(users ^ expected))
    action = f"set {differing} on all nodes, with the intended rules in place of RULE..."
    return Remedy(action, format_cmd(f"acl set {shlex.quote(differing)} RULE..."), needs_supervisor=True)


def check_open_slots(
    cluster: CheckContext, probe: ClusterProbe, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    """Find stalled migrations, and slots that were left MIGRATING or IMPORTING."""
    view = cluster.view
    for node in view.nodes:
        for each in node.imports:
            source = next((one for one in view.shard(each.source) if one.role is Role.PRIMARY), None)
            unreachable = [
                one for one in (source, node) if one is not None and probe.nodes.get(one.node_id) is None
            ]
            if unreachable:
                yield Finding(
                    kind="import",
                    where=format_slots(each.slots),
                    problem=f"the migration to {cluster.node_name(node)} is stalled: no response from "
                    f"{join_truncated([cluster.node_name(one) for one in unreachable])}",
                    remedy=cluster.recovery_remedy(unreachable[0], format_cmd),
                )
        groups: dict[tuple[NodeId, bool, bool], list[int]] = {}
        for opened in node.open_slots:
            is_safe = _can_close_slot(view, node, opened, probe)
            groups.setdefault((opened.peer_id, opened.is_import, is_safe), []).append(opened.slot)
        for (other, is_import, is_safe), slots in groups.items():
            yield _open_slots_finding(
                cluster,
                node,
                other,
                compress_to_ranges(slots),
                format_cmd,
                is_import=is_import,
                is_safe=is_safe,
            )


def _check_node(
    cluster: CheckContext,
    node: NodeRecord,
    answer: NodeProbe | None,
    newest: int,
    format_cmd: CommandFormatter,
) -> Iterator[Finding]:
    name, view = cluster.node_name(node), cluster.view
    restart = cluster.restart_remedy(node, format_cmd)
    if answer is None:
        yield Finding(
            kind="silent",
            where=name,
            problem="not responding",
            remedy=cluster.recovery_remedy(node, format_cmd),
        )
        return
    if 0 < answer.version < newest:
        problem = _outdated_message(answer.version, newest)
        yield Finding(kind="old-version", where=name, problem=problem, remedy=restart)
    # A node on another cluster map version may legitimately report different slots.
    if answer.version == view.current_epoch:
        differing = [
            cluster.node_name(each)
            for each in view.nodes
            if not each.plain_port and to_bitset(answer.slots.get(each.node_id, ())) != to_bitset(each.slots)
        ]
        if differing:
            problem = (
                f"its slot assignments for {join_truncated(differing)} differ from the cluster map of "
                "the same version"
            )
            yield Finding(kind="slots", where=name, problem=problem, remedy=restart)
    moving = {slot for each in node.imports for slots in each.slots for slot in slots}
    moving |= {each.slot for each in node.open_slots}
    if stray := answer.stray - moving:
        problem = f"has keys in {format_slots(compress_to_ranges(stray))}, which it does not own"
        yield Finding(kind="stray-keys", where=name, problem=problem, remedy=restart)


def _outdated_message(version: int, newest: int) -> str:
    return f"its cluster map is outdated: version {version}, but the newest is {newest}"


def on_same_host(one: NodeRecord, other: NodeRecord) -> bool:
    """Return whether two nodes belong to the same bus."""
    return (one.bus_host, one.bus_port) == (other.bus_host, other.bus_port)


def _can_close_slot(view: ClusterView, node: NodeRecord, opened: OpenSlot, probe: ClusterProbe) -> bool:
    """Return whether a slot is open on this side only and can be closed without losing keys.

    Only the importing side accepts keys for the slot, and that side deletes the keys when the slot is closed.
    """
    other = view.get(opened.peer_id)
    primary = None if other is None else view.primary_of(other)
    counterparts: Iterable[OpenSlot] = () if primary is None else primary.open_slots
    if any(each.slot == opened.slot and each.is_import is not opened.is_import for each in counterparts):
        return False
    answer = probe.nodes.get(node.node_id)
    return not opened.is_import or (answer is not None and opened.slot not in answer.stray)


def _open_slots_finding(
    cluster: CheckContext,
    node: NodeRecord,
    other: NodeId,
    slots: tuple[SlotRange, ...],
    format_cmd: CommandFormatter,
    *,
    is_import: bool,
    is_safe: bool,
) -> Finding:
    state = "IMPORTING from" if is_import else "MIGRATING to"
    detail = (
        ", which has no matching migration state" if is_safe and cluster.view.get(other) is not None else ""
    )
    close = Remedy("close the slots", format_cmd("doctor --fix"), needs_supervisor=True)
    return Finding(
        kind="open-slots",
        where=f"{cluster.node_name(node)}, {format_slots(slots)}",
        problem=f"{state} {cluster.node_name_by_id(other)}{detail}",
        remedy=close if is_safe else cluster.fix_slots_remedy,
        auto_fix=CloseSlots(shard_id=node.shard_id, slots=slots) if is_safe else None,
    )

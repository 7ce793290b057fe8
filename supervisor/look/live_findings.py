"""Finds problems between the hosts, nodes and slots of a running cluster, for `doctor`. No I/O."""

import shlex
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TypeAlias

import attrs

from pycluster.cluster.charter.slot_changes import CloseSlots
from pycluster.cluster.messages.local import ShardWait
from pycluster.cluster.slots import SLOT_COUNT, SlotRange, bits_of, compress, ranges_of
from pycluster.cluster.view import ClusterView, NodeId, NodeRecord, OpenSlot, Role
from pycluster.supervisor.look.findings import Finding, Words
from pycluster.supervisor.look.slot_ranges import slot_text
from pycluster.supervisor.wording import few

Users: TypeAlias = frozenset[str]
"""The lines of ACL LIST."""


@attrs.frozen(kw_only=True)
class Answer:
    """A node's answer: its version of the charter (0 if it does not say), and the slots of each primary.

    ``stray`` are slots that it does not own and has keys of, ``users`` its users; None if it does not say.
    """

    version: int
    slots: Mapping[NodeId, tuple[SlotRange, ...]]
    stray: frozenset[int] = frozenset()
    users: Users | None = None


@attrs.frozen(kw_only=True)
class Answers:
    """All answers of one examination.

    Attributes:
        bus_version: The bus's version of the charter; None if it does not answer.
        waits: What cannot be written to, and what it waits for, according to the bus.
        nodes: By id; None for a node that does not answer.
    """

    bus_version: int | None
    waits: Sequence[ShardWait] = ()
    nodes: Mapping[NodeId, Answer | None]


@attrs.frozen(kw_only=True)
class Cluster:
    """The cluster according to the newest view.

    ``names`` are those of this host's nodes. ``wants_replicas`` says that it was made with some.
    """

    view: ClusterView
    names: Mapping[NodeId, str]
    wants_replicas: bool

    def name(self, node: NodeRecord) -> str:
        """A node's name for people; nodes of other hosts are called by their address."""
        return self.names.get(node.node_id) or f"{node.host}:{node.port}"

    def name_of(self, node_id: NodeId) -> str:
        """The name of a node that may have left."""
        node = self.view.get(node_id)
        return f"node {node_id:.8}, which has left" if node is None else self.name(node)

    @property
    def fix(self) -> str:
        """Redis's own command for slots that are half moved, or without an owner."""
        node = next(node for node in self.view.nodes if not node.plain_port)
        return f"redis-cli --cluster fix {node.host or '127.0.0.1'}:{node.port}"


def in_shards(cluster: Cluster, words: Words) -> Iterator[Finding]:
    """Find slots without an owner, and data with too few copies."""
    view = cluster.view
    owned = bits_of(slots for node in view.nodes for slots in node.slots)
    if free := ranges_of(((1 << SLOT_COUNT) - 1) & ~owned) if view.sharded.nodes else ():
        yield Finding(kind="no-owner", where=slot_text(free), problem="without an owner", command=cluster.fix)
    holders = [node for node in view.nodes if node.role is Role.PRIMARY and (node.slots or node.plain_port)]
    wants_replicas = cluster.wants_replicas or any(node.role is Role.REPLICA for node in view.nodes)
    has_other_hosts = len({(node.bus_host, node.bus_port) for node in view.nodes if node.bus_port}) > 1
    for primary in holders:
        name, replicas = cluster.name(primary), view.replicas_of(primary)
        command = words(f"add-node --replica-of {name}") if primary.node_id in cluster.names else ""
        if not replicas and wants_replicas:
            yield Finding(kind="no-copy", where=name, problem="it has no replica", command=command)
        elif replicas and has_other_hosts and all(_are_together(primary, each) for each in replicas):
            yield Finding(kind="one-host", where=name, problem="all its replicas are on the same host as it")


def in_answers(cluster: Cluster, answers: Answers, words: Words) -> Iterator[Finding]:
    """Find answers of the bus and the nodes that do not agree with the others."""
    versions = [answer.version for answer in answers.nodes.values() if answer is not None]
    newest = max([cluster.view.current_epoch, answers.bus_version or 0, *versions])
    if answers.bus_version is None:
        yield Finding(kind="silent", where="bus", problem="it does not answer", command=words("up"))
    elif answers.bus_version < newest:
        yield Finding(kind="old-version", where="bus", problem=_behind(answers.bus_version, newest))
    for wait in answers.waits:
        where = f"port {wait.plain_port}" if wait.plain_port else slot_text(wait.slots)
        yield Finding(
            kind="waits", where=where, problem=f"cannot be written to: waiting for {wait.waits_for}"
        )
    for node in cluster.view.nodes:
        if node.node_id in answers.nodes:
            yield from _in_node(cluster, node, answers.nodes[node.node_id], newest, words)


def in_users(
    cluster: Cluster,
    answers: Answers,
    words: Words,
    users_at_start: Callable[[str], Users],
    *,
    has_file: bool = False,
) -> Iterator[Finding]:
    """Find nodes whose users differ from those of most, as after CONFIG SET requirepass or ACL SETUSER on
    one, and configured users that no node has.

    ``users_at_start`` are the users that a node of this name will have when it starts again. If they are in a
    file (``has_file``), no command of ours changes them.
    """
    said = {
        node.node_id: answer.users
        for node in cluster.view.nodes
        if (answer := answers.nodes.get(node.node_id)) is not None and answer.users is not None
    }
    if len(set(said.values())) < 2:
        if local := next((node_id for node_id in cluster.names if node_id in said), None):
            yield from _missing_users(said[local], users_at_start(cluster.names[local]), words)
        return
    counts = Counter(said.values())
    [(usual, count), (_other, next_count), *_rest] = counts.most_common()
    if count == next_count and cluster.names:
        # As many nodes have these as others: those that were not changed by hand are the usual ones.
        at_start = users_at_start(next(iter(cluster.names.values())))
        usual = at_start if counts[at_start] == count else usual
    for node in cluster.view.nodes:
        if (users := said.get(node.node_id, usual)) != usual:
            names = sorted({line.split(" ", 2)[1] for line in users ^ usual})
            name, command = cluster.name(node), ""
            if node.node_id in cluster.names:
                if users_at_start(name) == usual:
                    command = words(f"restart {name}")
                elif not has_file:
                    command = words(_change_of_users(users, usual))
            yield Finding(
                kind="users",
                where=name,
                problem=f"it has another password, or other rules, for {few(names)} than most nodes",
                command=command,
            )


def _missing_users(running: Users, configured: Users, words: Words) -> Iterator[Finding]:
    """Report configured users that all nodes lack, as after a change that every node refused."""
    present, wanted = (
        {line.split(" ", 2)[1] for line in lines if line.startswith("user ")}
        for lines in (running, configured)
    )
    if missing := sorted(wanted - present):
        yield Finding(
            kind="users",
            where="all nodes",
            problem=f"configured users are missing: {few(missing)}",
            command=words("restart --rolling"),
        )


def _change_of_users(users: Users, usual: Users) -> str:
    """The command that gives all nodes the same users, if most of them have changed and the settings have
    not."""
    own, others = ({line.split(" ", 2)[1] for line in lines} for lines in (users, usual))
    if alone := sorted(own - others):
        return f"acl delete {shlex.join(alone)}"
    differing = min(line.split(" ", 2)[1] for line in users ^ usual)
    return f"acl set {shlex.quote(differing)} RULE..."


def in_open_slots(cluster: Cluster, answers: Answers) -> Iterator[Finding]:
    """Find open slots whose move makes no progress."""
    view = cluster.view
    for node in view.nodes:
        for each in node.imports:
            source = next((one for one in view.shard(each.source) if one.role is Role.PRIMARY), None)
            away = [
                one for one in (source, node) if one is not None and answers.nodes.get(one.node_id) is None
            ]
            if away:
                yield Finding(
                    kind="import",
                    where=slot_text(each.slots),
                    problem=f"on their way to {cluster.name(node)}, and stand still: "
                    f"{few([cluster.name(one) for one in away])} does not answer",
                )
        groups: dict[tuple[NodeId, bool, bool], list[int]] = {}
        for opened in node.open_slots:
            is_safe = _can_close(view, node, opened, answers)
            groups.setdefault((opened.other, opened.is_import, is_safe), []).append(opened.slot)
        for (other, is_import, is_safe), slots in groups.items():
            yield _open(cluster, node, other, compress(slots), is_import=is_import, is_safe=is_safe)


def _in_node(
    cluster: Cluster, node: NodeRecord, answer: Answer | None, newest: int, words: Words
) -> Iterator[Finding]:
    name, view = cluster.name(node), cluster.view
    restart = words(f"restart {name}") if node.node_id in cluster.names else ""
    if answer is None:
        yield Finding(kind="silent", where=name, problem="it does not answer", command=restart)
        return
    if 0 < answer.version < newest:
        problem = _behind(answer.version, newest)
        yield Finding(kind="old-version", where=name, problem=problem, command=restart)
    # Nodes of another version may well have other users.
    if answer.version == view.current_epoch:
        differing = [
            cluster.name(each)
            for each in view.nodes
            if not each.plain_port and bits_of(answer.slots.get(each.node_id, ())) != bits_of(each.slots)
        ]
        if differing:
            problem = f"it has other slots for {few(differing)} than the charter of the same version"
            yield Finding(kind="slots", where=name, problem=problem, command=restart)
    moving = {slot for each in node.imports for slots in each.slots for slot in slots}
    moving |= {each.slot for each in node.open_slots}
    if stray := answer.stray - moving:
        problem = f"it has keys in {slot_text(compress(stray))}, which it does not own"
        yield Finding(kind="stray-keys", where=name, problem=problem, command=restart)


def _behind(version: int, newest: int) -> str:
    return f"it knows version {version} of the charter, and others {newest}"


def _are_together(one: NodeRecord, other: NodeRecord) -> bool:
    return (one.bus_host, one.bus_port) == (other.bus_host, other.bus_port)


def _can_close(view: ClusterView, node: NodeRecord, opened: OpenSlot, answers: Answers) -> bool:
    """Whether a slot is open on this side alone, and can be closed without losing a key.

    Keys are only accepted where a slot is imported, and deleted there when it is closed.
    """
    other = view.get(opened.other)
    leader = None if other is None else view.primary_of(other)
    counterparts: Iterable[OpenSlot] = () if leader is None else leader.open_slots
    if any(each.slot == opened.slot and each.is_import is not opened.is_import for each in counterparts):
        return False
    answer = answers.nodes.get(node.node_id)
    return not opened.is_import or (answer is not None and opened.slot not in answer.stray)


def _open(
    cluster: Cluster,
    node: NodeRecord,
    other: NodeId,
    slots: tuple[SlotRange, ...],
    *,
    is_import: bool,
    is_safe: bool,
) -> Finding:
    state = "IMPORTING from" if is_import else "MIGRATING to"
    alone = ", which knows nothing of it" if is_safe and cluster.view.get(other) is not None else ""
    return Finding(
        kind="open-slots",
        where=f"{cluster.name(node)}, {slot_text(slots)}",
        problem=f"{state} {cluster.name_of(other)}{alone}",
        command=cluster.fix,
        closes=CloseSlots(shard_id=node.shard_id, slots=slots) if is_safe else None,
    )

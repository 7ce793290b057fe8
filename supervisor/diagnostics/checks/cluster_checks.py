"""Finds inconsistencies between the hosts, nodes and slots of a running cluster. No I/O."""

import math
import shlex
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import starmap

from pycluster.cluster.last_loss import LOCK_DELAY_MS
from pycluster.cluster.map.slot_changes import CloseSlots
from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.cluster.slots import SlotRange, compress_to_ranges, to_bitset
from pycluster.cluster.view import NodeId, NodeRecord, OpenSlot, Role
from pycluster.supervisor.configuration.local_users import registered_users
from pycluster.supervisor.diagnostics.checks.context import ISOLATION, CheckContext, Users, address_of
from pycluster.supervisor.diagnostics.checks.remedies import remote_host_remedy
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.diagnostics.slot_ranges import format_slots
from pycluster.supervisor.hints import down_warning, program_name
from pycluster.supervisor.monitoring.sample import on_same_host
from pycluster.supervisor.wording import join_truncated

MAP_VERSION_FIELD = "cluster_current_epoch"
"""The CLUSTER INFO field with a node's cluster map version. Nodes behind plain ports do not report it."""


def check_shards(cluster: CheckContext) -> Iterator[Finding]:
    """Find slots and ports without a shard, and shards without a replica or without one on another host."""
    view = cluster.view
    if gaps := KeyspaceGaps.find(cluster.config, view.nodes):
        if not cluster.names:
            remedy = remote_host_remedy("a host with nodes", "recover")
        elif cluster.config.bus_port or gaps.ports or not view.sharded.nodes:
            remedy = Remedy(
                "recreate the lost data empty", cluster.format_cmd("recover"), needs_supervisor=True
            )
        else:
            remedy = cluster.fix_slots_remedy
        yield Finding("no-owner", str(gaps), "not assigned to any shard", remedy, affects="reads and writes")
    primaries = [node for node in view.nodes if node.role is Role.PRIMARY and (node.slots or node.plain_port)]
    wants_replicas = cluster.config.replicas > 0 or any(node.role is Role.REPLICA for node in view.nodes)
    has_other_hosts = len({(node.bus_host, node.bus_port) for node in view.nodes if node.bus_port}) > 1
    for primary in primaries:
        name, replicas = cluster.node_name(primary), view.replicas_of(primary)
        if not replicas and wants_replicas:
            remedy = cluster.add_replica_remedy(primary)
            yield Finding("no-copy", name, "this primary has no replica", remedy)
        elif replicas and has_other_hosts and all(on_same_host(primary, each) for each in replicas):
            problem = "this primary and all its replicas are on the same host"
            remedy = remote_host_remedy(
                f"a host other than {primary.bus_host}", f"add-node --replica-of {address_of(primary)}"
            )
            remedy = cluster.auto_placement_remedy if cluster.has_auto_placement else remedy
            yield Finding("one-host", name, problem, remedy)


def check_lock_delay(cluster: CheckContext, now_unix_ms: int) -> Iterator[Finding]:
    """Report the shards that grant no lock, because they may just have lost writes."""
    primaries = [node for node in cluster.view.nodes if now_unix_ms < node.last_loss.unix_ms + LOCK_DELAY_MS]
    if primaries:
        left_ms = max(node.last_loss.unix_ms for node in primaries) + LOCK_DELAY_MS - now_unix_ms
        yield Finding(
            "lock-delay",
            join_truncated([cluster.node_name(node) for node in primaries]),
            f"no lock is granted for another {math.ceil(left_ms / 1_000)} s, because writes may be lost",
            Remedy("wait until the lost locks have expired"),
            cluster.impact(*(node.node_id for node in primaries), operations="the locks"),
            is_note=True,
        )


def check_replies(cluster: CheckContext) -> Iterator[Finding]:
    """Find a bus or nodes that disagree with the rest of the cluster."""
    versions = [reply.number(MAP_VERSION_FIELD) for reply in cluster.replies.values()]
    bus_version = cluster.bus.current_epoch if cluster.bus else 0
    newest = max([cluster.view.current_epoch, bus_version, *versions])
    if cluster.bus and bus_version < newest:
        # `up` refuses a state file that is older than the nodes' views.
        remedy = Remedy(
            f"restart this host with the nodes' cluster map{down_warning(cluster.config)}",
            " && ".join(map(cluster.format_cmd, ("down", "up --detach --rebuild-state"))),
        )
        if any(node.node_id not in cluster.names for node in cluster.view.nodes):
            remedy = Remedy("allow connections between the bus ports of all hosts in firewalls and routes")
        problem = _outdated_message(bus_version, newest)
        yield Finding("old-version", "bus", problem, remedy, symptom_of=(ISOLATION,))
    for node in cluster.view.nodes:
        yield from _check_node(cluster, node, newest)


def check_users(cluster: CheckContext, configured_users: Callable[[str], Users]) -> Iterator[Finding]:
    """Find nodes whose users differ from the majority, and configured users that no node has.

    Users diverge after CONFIG SET requirepass or ACL SETUSER on a single node. `configured_users` returns the
    users that the named node would have after a restart. Users from an ACL file cannot be changed with
    `pycluster acl`.
    """
    users_by_node = cluster.users
    if len(set(users_by_node.values())) < 2:
        if local := next((node_id for node_id in cluster.names if node_id in users_by_node), None):
            yield from _check_configured_users(
                cluster, users_by_node[local], configured_users(cluster.names[local])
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
            problem = f"the password or rules of {join_truncated(names)} differ from those on most nodes"
            if registered_users(cluster.config.common).issuperset(names):
                # A restart would not help, because each host's nodes start with that host's options.
                problem = f"not all nodes have the same host-local users: {join_truncated(names)}"
                remedy = _set_user_remedy(cluster, names[0])
            elif node.node_id not in cluster.names or configured_users(name) == expected:
                remedy = cluster.restart_remedy(node)
            elif cluster.config.settings.get("aclfile"):
                remedy = Remedy(
                    f"correct {join_truncated(names)} in the ACL file, then run `ACL LOAD` on every node"
                )
            else:
                remedy = _align_users_remedy(cluster, users, expected)
            yield Finding("users", name, problem, remedy)


def _user_names(users: Users) -> set[str]:
    return {line.split(" ", 2)[1] for line in users if line.startswith("user ")}


def _check_configured_users(cluster: CheckContext, running: Users, configured: Users) -> Iterator[Finding]:
    """Report an ACL file that no node has loaded, or configured users that all nodes lack."""
    if (path := cluster.config.settings.get("aclfile")) and configured and configured != running:
        names = join_truncated(sorted(_user_names(configured ^ running)))
        command = cluster.format_cmd(f"up --aclfile {shlex.quote(path)}")
        problem = f"the password or rules of {names} differ from those in the ACL file"
        remedy = Remedy("load the file on each host", command, needs_supervisor=True)
        yield Finding("users", "all nodes", problem, remedy)
    elif missing := sorted(_user_names(configured) - _user_names(running)):
        problem = f"configured users are missing: {join_truncated(missing)}"
        remedy = Remedy("restart all nodes", cluster.format_cmd("restart --rolling"), needs_supervisor=True)
        yield Finding("users", "all nodes", problem, remedy)


def _align_users_remedy(cluster: CheckContext, users: Users, expected: Users) -> Remedy:
    """Return the remedy that aligns the users of all nodes, when the majority differs from the
    configuration.
    """
    if extra_users := sorted(_user_names(users) - _user_names(expected)):
        command = cluster.format_cmd(f"acl delete {shlex.join(extra_users)}")
        return Remedy(f"delete {join_truncated(extra_users)} on all nodes", command, needs_supervisor=True)
    return _set_user_remedy(cluster, min(_user_names(users ^ expected)))


def _set_user_remedy(cluster: CheckContext, user: str) -> Remedy:
    action = f"set {user} on all nodes, with the intended rules in place of RULE..."
    return Remedy(action, cluster.format_cmd(f"acl set {shlex.quote(user)} RULE..."), needs_supervisor=True)


def check_open_slots(cluster: CheckContext) -> Iterator[Finding]:
    """Find stalled migrations, and slots that were left MIGRATING or IMPORTING."""
    view = cluster.view
    for node in view.nodes:
        for each in node.imports:
            source = next((one for one in view.shard(each.source) if one.role is Role.PRIMARY), None)
            unreachable = [
                one for one in (source, node) if one is not None and one.node_id not in cluster.replies
            ]
            if unreachable:
                yield Finding(
                    "import",
                    format_slots(each.slots),
                    f"the migration to {cluster.node_name(node)} is stalled: no response from "
                    f"{join_truncated([cluster.node_name(one) for one in unreachable])}",
                    cluster.recovery_remedy(unreachable[0]),
                    symptom_of=(unreachable[0].node_id,),
                )
        yield from _check_key_migrations(cluster, node)


def _check_node(cluster: CheckContext, node: NodeRecord, newest: int) -> Iterator[Finding]:
    name, view, restart = cluster.node_name(node), cluster.view, cluster.restart_remedy(node)
    if (reply := cluster.replies.get(node.node_id)) is None:
        return
    version = reply.number(MAP_VERSION_FIELD)
    if 0 < version < newest and (remedy := _outdated_node_remedy(cluster, node, version)):
        problem = _outdated_message(version, newest)
        yield Finding("old-version", name, problem, remedy, symptom_of=(node.node_id,))
    # A node on another cluster map version may legitimately report different slots.
    if version == view.current_epoch:
        slots = {each.node_id: to_bitset(starmap(SlotRange, each.slots)) for each in reply.roles.values()}
        differing = [
            cluster.node_name(each)
            for each in view.nodes
            if not each.plain_port and slots.get(each.node_id, 0) != to_bitset(each.slots)
        ]
        if differing:
            problem = (
                f"its slot assignments for {join_truncated(differing)} differ from the cluster map of "
                "the same version"
            )
            yield Finding("slots", name, problem, restart)
    moving = {slot for each in node.imports for span in each.slots for slot in span}
    moving |= {each.slot for each in node.open_slots}
    if stray := cluster.stray_slots.get(node.node_id, frozenset()) - moving:
        problem = f"has keys in {format_slots(compress_to_ranges(stray))}, which it does not own"
        # A node deletes only the keys of slots that another shard owns.
        is_unassigned = bool(stray.difference(*(span for each in view.nodes for span in each.slots)))
        remedy = cluster.fix_slots_remedy if is_unassigned else restart
        yield Finding("stray-keys", name, problem, remedy)


def _outdated_node_remedy(cluster: CheckContext, node: NodeRecord, version: int) -> Remedy | None:
    """Return the remedy for a node with an outdated cluster map; None if the local bus is the cause.

    A restart helps only if the node's own bus has a newer map.
    """
    if node.node_id not in cluster.names:
        return Remedy(
            f"its bus may be stopped or cut off, so follow the advice of `{program_name()} doctor` on "
            f"{node.bus_host}"
        )
    return cluster.restart_remedy(node) if cluster.bus and version < cluster.bus.current_epoch else None


def _outdated_message(version: int, newest: int) -> str:
    return f"its cluster map is outdated: version {version}, but the newest is {newest}"


def _can_close_slot(cluster: CheckContext, node: NodeRecord, opened: OpenSlot) -> bool:
    """Return whether a slot is open on this side only and can be closed without losing keys.

    Only the importing side accepts keys for the slot, and that side deletes the keys when the slot is closed.
    """
    view = cluster.view
    other = view.get(opened.peer_id)
    primary = None if other is None else view.primary_of(other)
    counterparts: Iterable[OpenSlot] = () if primary is None else primary.open_slots
    if any(each.slot == opened.slot and each.is_import is not opened.is_import for each in counterparts):
        return False
    is_empty = node.node_id in cluster.replies and opened.slot not in cluster.stray_slots.get(
        node.node_id, ()
    )
    return not opened.is_import or is_empty


def _check_key_migrations(cluster: CheckContext, node: NodeRecord) -> Iterator[Finding]:
    """Report a node's open slots, grouped by peer, direction and remedy."""
    groups: dict[tuple[NodeId, bool, bool], list[int]] = {}
    for opened in node.open_slots:
        is_safe = _can_close_slot(cluster, node, opened)
        groups.setdefault((opened.peer_id, opened.is_import, is_safe), []).append(opened.slot)
    close = Remedy("close the slots", cluster.format_cmd("doctor --fix"), needs_supervisor=True)
    for (other, is_import, is_safe), numbers in groups.items():
        slots = compress_to_ranges(numbers)
        state = "IMPORTING from" if is_import else "MIGRATING to"
        detail = ", which has no matching migration state" if is_safe and cluster.view.get(other) else ""
        yield Finding(
            "open-slots",
            f"{cluster.node_name(node)}, {format_slots(slots)}",
            f"{state} {cluster.node_name_by_id(other)}{detail}",
            close if is_safe else cluster.fix_slots_remedy,
            auto_fix=CloseSlots(shard_id=node.shard_id, slots=slots) if is_safe else None,
        )


def check_indexes(cluster: CheckContext) -> Iterator[Finding]:
    """Report the backfills of all hosts. The normal backfill of a new index is only a note."""
    for each in cluster.bus.backfills if cluster.bus else ():
        action = (
            "raise maxmemory or delete keys" if each.backfill.is_stalled else "wait until it has finished"
        )
        problem = str(each.backfill)
        remedy = Remedy(action)
        yield Finding(
            "search-index", cluster.node_name_by_id(each.node_id), problem, remedy, is_note=not each.is_fault
        )

"""Collects the state of a running cluster for `doctor`: each node's status, users and stray keys."""

from collections.abc import Collection
from typing import TypeVar

import attrs

from pycluster.cluster.slots import SLOT_COUNT
from pycluster.cluster.view import NodeId
from pycluster.runtime.parsing.info import keys_by_database, parse_info_fields
from pycluster.supervisor.connections.exchange import Query, Replies
from pycluster.supervisor.connections.probe import reply_to_dict
from pycluster.supervisor.diagnostics.context import CheckContext, Users
from pycluster.supervisor.diagnostics.shards import REPLY_TIMEOUT_S, SLOT_STATS_COMMAND
from pycluster.supervisor.state.collector import BUS_TIMEOUT_S, query_nodes
from pycluster.supervisor.state.host import HostState
from pycluster.supervisor.state.queries import STATUS_QUERY
from pycluster.supervisor.state.sample import locate_node

R = TypeVar("R")


def inspect_cluster(host: HostState, cluster: CheckContext) -> CheckContext:
    """Add the replies of the local bus and of the nodes of all hosts. Blocks."""
    bus = host.query_bus(with_nodes=False, timeout_s=BUS_TIMEOUT_S)
    nodes = {node.node_id: locate_node(host.config, node, node.plain_port) for node in cluster.view.nodes}
    answers = zip(nodes, query_nodes(nodes.values(), STATUS_QUERY), strict=True)
    replies = {key: each.reply for key, each in answers if each.reply and each.reply.myself == key}

    def follow_up(node_ids: Collection[NodeId], query: Query[R | None]) -> dict[NodeId, R]:
        """Query responsive nodes with a longer timeout. A node that fails counts as unresponsive."""
        found = query_nodes([nodes[key] for key in node_ids], query, timeout_s=REPLY_TIMEOUT_S)
        for each in found:
            if each.problem:
                del replies[each.plan.node_id]
        return {each.plan.node_id: each.reply for each in found if each.reply is not None}

    users = follow_up(replies, Query([("ACL", "LIST")], _parse_users))
    # Replicas mirror their primary and are skipped.
    primaries = [key for key, each in replies.items() if each.cluster and each.roles[key].role == "primary"]
    totals: Query[list[int] | None] = Query([("INFO", "keyspace"), SLOT_STATS_COMMAND], _databases_to_search)
    suspects = {key: found for key, found in follow_up(primaries, totals).items() if found}
    counts = [("CLUSTER", "COUNTKEYSINSLOT", str(slot)) for slot in range(SLOT_COUNT if suspects else 0)]
    stray: dict[NodeId, frozenset[int]] = {}
    for database in sorted({database for found in suspects.values() for database in found}):
        searched = [key for key, found in suspects.items() if database in found and key in replies]
        query: Query[frozenset[int] | None] = Query([("SELECT", str(database)), *counts], _used_slots)
        for key, used in follow_up(searched, query).items():
            owned = (range(start, end + 1) for start, end in replies[key].roles[key].slots)
            stray[key] = stray.get(key, frozenset()) | used.difference(*owned)
    users = {key: each for key, each in users.items() if key in replies}
    return attrs.evolve(cluster, bus=bus, replies=replies, users=users, stray_slots=stray)


def _parse_users(replies: Replies) -> Users | None:
    [users] = replies.values()
    return frozenset(map(str, users)) if isinstance(users, list) else None


def _databases_to_search(replies: Replies) -> list[int]:
    """Return the databases to search for stray keys: none if all keys of a primary are in its own slots."""
    keyspace, slots = replies.values()
    keys = keys_by_database(parse_info_fields(str(keyspace)))
    if isinstance(slots, list):
        owned_count = sum(int(str(reply_to_dict(stats)["key-count"])) for _slot, stats in slots)
        if owned_count == sum(keys.values()):
            return []
    return list(keys)


def _used_slots(replies: Replies) -> frozenset[int]:
    _selected, *counts = replies.values()
    return frozenset(slot for slot, count in enumerate(counts) if isinstance(count, int) and count)

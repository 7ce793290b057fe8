"""Renders a view for ``CLUSTER SLOTS``, ``SHARDS``, ``NODES`` and related commands. No I/O.

Each :class:`ClusterReplies` belongs to one view and caches its output, because all clients request the slot
map at the same time after a failure.
"""

from collections.abc import Callable, Mapping
from functools import cached_property

import attrs

from pycluster.cluster.slots import SlotRange
from pycluster.cluster.topology import EndpointType, advertised_ip, advertised_port, endpoint
from pycluster.cluster.view import ClusterView, Health, LinkState, NodeId, NodeRecord, OpenSlot, Role
from pycluster.node.replies import PlainValue

CACHED_REPLIES_MAX = 64
"""Maximum number of cached replies, which vary by local address. A host has far fewer addresses."""

_HEALTH_NAMES = {
    Health.ONLINE: "online",
    Health.LOADING: "loading",
    Health.PFAIL: "online",
    Health.FAIL: "fail",
}
_HEALTH_FLAGS = {Health.PFAIL: "fail?", Health.FAIL: "fail"}


@attrs.frozen(kw_only=True)
class LinkCounters:
    """The number of messages that this process has exchanged with its bus."""

    sent_count: int = 0
    received_count: int = 0


class ClusterReplies:
    """Renders a view from the perspective of one node.

    Args:
        view: The view, which must contain ``node_id``.
        node_id: The replying node.
        endpoint_type: How nodes are addressed in replies to clients.
    """

    def __init__(
        self, view: ClusterView, node_id: NodeId, endpoint_type: EndpointType = EndpointType.IP
    ) -> None:
        self.view = view
        self._endpoint_type = endpoint_type
        self._me = view.node(node_id)
        self._cache: dict[tuple[str, str], PlainValue] = {}

    @property
    def me(self) -> NodeRecord:
        """The replying node's record."""
        return self._me

    def slots(self, local_address: str) -> PlainValue:
        """``CLUSTER SLOTS``: the start, end, primary and live replicas with data of each slot range.

        Args:
            local_address: The address that the client connected to. It replaces wildcard hosts.
        """
        return self._render_cached("slots", local_address, self._render_slots)

    def shards(self, local_address: str, offsets: Mapping[NodeId, int]) -> PlainValue:
        """``CLUSTER SHARDS``: the slots and all nodes, live or not, of each shard. The fields match Valkey 9.

        Args:
            local_address: See :meth:`slots`.
            offsets: Replication offsets by node; missing nodes show 0. Offsets change constantly, so this
                reply is not cached.
        """
        shard_ids = dict.fromkeys(node.shard_id for node in (*self.view.slot_owners, *self.view.nodes))
        return [
            self._render_shard(self.view.shard(shard_id), local_address, offsets) for shard_id in shard_ids
        ]

    def nodes(self, local_address: str) -> str:
        """``CLUSTER NODES``: one line per node."""
        return str(self._render_cached("nodes", local_address, self._render_nodes))

    def replicas(self, primary: NodeRecord, local_address: str) -> PlainValue:
        """``CLUSTER REPLICAS``: one line per replica of `primary`."""
        return [self._format_node_line(replica, local_address) for replica in self.view.replicas_of(primary)]

    def links(self) -> PlainValue:
        """``CLUSTER LINKS``: the reachable nodes.

        Nodes have no cluster bus links to each other; the buses carry all messages. To match Redis, each node
        that is connected to its bus gets two entries, with the time it connected and zero buffer sizes.
        """
        return [
            {
                "direction": direction,
                "node": node.node_id,
                "create-time": node.changed_unix_ms,
                "events": "rw",
                "send-buffer-allocated": 0,
                "send-buffer-used": 0,
            }
            for node in self.view.nodes
            if node is not self._me and node.link is LinkState.CONNECTED
            for direction in ("to", "from")
        ]

    def info(self, *, serving: bool, counters: LinkCounters) -> str:
        """``CLUSTER INFO``. ``serving`` is whether this node currently serves its slots."""
        slots = dict.fromkeys(Health, 0)
        nodes = dict(slots)
        primaries = dict(slots)
        for node in self.view.nodes:
            slots[node.health] += node.slot_count
            nodes[node.health] += 1
            primaries[node.health] += bool(node.slots)
        fields: dict[str, str | int] = {
            "cluster_state": "ok" if serving else "fail",
            "cluster_slots_assigned": self.view.slots_assigned_count,
            "cluster_slots_ok": slots[Health.ONLINE] + slots[Health.LOADING],
            "cluster_slots_pfail": slots[Health.PFAIL],
            "cluster_slots_fail": slots[Health.FAIL],
            "cluster_nodes_pfail": nodes[Health.PFAIL],
            "cluster_nodes_fail": nodes[Health.FAIL],
            "cluster_voting_nodes_pfail": primaries[Health.PFAIL],
            "cluster_voting_nodes_fail": primaries[Health.FAIL],
            "cluster_known_nodes": len(self.view.nodes),
            "cluster_size": len(self.view.slot_owners),
            "cluster_current_epoch": self.view.current_epoch,
            "cluster_my_epoch": self._config_epoch(self._me),
            "cluster_stats_messages_sent": counters.sent_count,
            "cluster_stats_messages_received": counters.received_count,
            "total_cluster_links_buffer_limit_exceeded": 0,
        }
        return "".join(f"{name}:{value}\r\n" for name, value in fields.items())

    @cached_property
    def _depends_on_local_address(self) -> bool:
        return not all(advertised_ip(node) for node in self.view.nodes)

    def _render_cached(
        self, name: str, local_address: str, render: Callable[[str], PlainValue]
    ) -> PlainValue:
        key = (name, local_address if self._depends_on_local_address else "")
        if key not in self._cache:
            if len(self._cache) >= CACHED_REPLIES_MAX:
                self._cache.clear()
            self._cache[key] = render(local_address)
        return self._cache[key]

    def _render_slots(self, local_address: str) -> PlainValue:
        entries: dict[SlotRange, PlainValue] = {}
        for primary in self.view.slot_owners:
            up = [each for each in self.view.replicas_of(primary) if not (each.is_failing or each.is_empty)]
            members = [self._render_slots_node(node, local_address) for node in (primary, *up)]
            entries |= {slots: [slots.start, slots.end, *members] for slots in primary.slots}
        return [entries[slots] for slots in sorted(entries)]

    def _render_nodes(self, local_address: str) -> str:
        return "".join(self._format_node_line(node, local_address) + "\n" for node in self.view.nodes)

    def _format_node_line(self, node: NodeRecord, local_address: str) -> str:
        is_self = node is self._me
        primary = self.view.primary_of(node)
        flags = ["myself"] if is_self else []
        flags.append("master" if node.role is Role.PRIMARY else "slave")
        if node.health in _HEALTH_FLAGS and not is_self:
            flags.append(_HEALTH_FLAGS[node.health])
        connected = is_self or node.link is LinkState.CONNECTED
        fields = (
            node.node_id,
            f"{_ip(node, local_address)}:{advertised_port(node)}@{node.bus_port}"
            + (f",{node.announced.hostname}" if node.announced.hostname else ""),
            ",".join(flags),
            primary.node_id if node.role is Role.REPLICA and primary is not None else "-",
            # A bus does not ping its nodes, so the ping and pong fields show when the node's state last
            # changed.
            "0" if connected else str(node.changed_unix_ms),
            "0" if is_self else str(node.changed_unix_ms),
            str(self._config_epoch(node)),
            "connected" if connected else "disconnected",
            *map(str, node.slots),
            # As in Redis, a node shows only its own migrating and importing slots. Tools query every node.
            *(_format_open_slot(each) for each in node.open_slots if is_self),
        )
        return " ".join(fields)

    def _config_epoch(self, node: NodeRecord) -> int:
        """Return the node's config epoch. A replica reports its primary's config epoch."""
        primary = self.view.primary_of(node)
        return node.config_epoch if primary is None else primary.config_epoch

    def _render_slots_node(self, node: NodeRecord, local_address: str) -> PlainValue:
        # The trailing metadata map holds the addresses that are not already in the endpoint.
        metadata: dict[str, PlainValue] = {}
        if self._endpoint_type is not EndpointType.IP:
            metadata["ip"] = _ip(node, local_address)
        if self._endpoint_type is not EndpointType.HOSTNAME and node.announced.hostname:
            metadata["hostname"] = node.announced.hostname
        if node.zone:
            metadata["availability-zone"] = node.zone
        return [self._endpoint(node, local_address), advertised_port(node), node.node_id, metadata]

    def _render_shard(
        self, members: tuple[NodeRecord, ...], local_address: str, offsets: Mapping[NodeId, int]
    ) -> PlainValue:
        bounds = [slot for slots in members[0].slots for slot in (slots.start, slots.end)]
        nodes = [
            self._render_shard_node(node, local_address, offsets.get(node.node_id, 0)) for node in members
        ]
        return {"slots": bounds, "nodes": nodes, "id": members[0].shard_id}

    def _render_shard_node(self, node: NodeRecord, local_address: str, offset: int) -> PlainValue:
        return {
            "id": node.node_id,
            "port": advertised_port(node),
            "ip": _ip(node, local_address),
            "endpoint": self._endpoint(node, local_address) or "",
            **({"hostname": node.announced.hostname} if node.announced.hostname else {}),
            "role": "master" if node.role is Role.PRIMARY else "replica",
            "replication-offset": offset,
            "health": _HEALTH_NAMES[node.health],
            **({"availability-zone": node.zone} if node.zone else {}),
        }

    def _endpoint(self, node: NodeRecord, local_address: str) -> str | None:
        host = endpoint(node, self._endpoint_type)
        return local_address if host == "" else host


def _format_open_slot(opened: OpenSlot) -> str:
    return f"[{opened.slot}{'-<-' if opened.is_import else '->-'}{opened.peer_id}]"


def _ip(node: NodeRecord, local_address: str) -> str:
    return advertised_ip(node) or local_address

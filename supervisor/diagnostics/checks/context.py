"""The state that the checks examine, with the node names and the remedies that follow from it. No I/O."""

import shlex
from collections.abc import Mapping
from functools import cached_property

import attrs

from pycluster.cluster.messages.findings import Remedy
from pycluster.cluster.messages.local import BusStatus
from pycluster.cluster.slots import SLOT_COUNT
from pycluster.cluster.view import WILDCARD_HOSTS, ClusterView, NodeId, NodeRecord, Role
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.diagnostics.checks.remedies import (
    CommandFormatter,
    redis_cli_command,
    remote_host_remedy,
    restart_node_remedy,
)
from pycluster.supervisor.hints import program_name, url_host
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.wording import join_with_and

type Users = frozenset[str]
"""The lines of ACL LIST."""
ISOLATION = "isolation"
"""Stands for this host's lost bus connections in `Finding.explains` and `Finding.symptom_of`."""


@attrs.frozen(kw_only=True)
class CheckContext:
    """The cluster according to the newest view and, if it is running, according to its bus and nodes.

    Attributes:
        bus: The bus's status; None if it did not respond.
        replies: The status of each node that responded, by node id.
        users: The ACL users of each node that reported them.
        stray_slots: The slots in which a primary has keys without owning them.
        errors: Why each remaining node did not respond.
        has_auto_placement: The cluster assigns the replicas itself.
    """

    config: ClusterConfig
    view: ClusterView
    format_cmd: CommandFormatter
    bus: BusStatus | None = None
    replies: Mapping[NodeId, NodeInfo] = attrs.field(factory=dict)
    users: Mapping[NodeId, Users] = attrs.field(factory=dict)
    stray_slots: Mapping[NodeId, frozenset[int]] = attrs.field(factory=dict)
    errors: Mapping[NodeId, str] = attrs.field(factory=dict)
    has_auto_placement: bool = False

    @cached_property
    def names(self) -> dict[NodeId, str]:
        """The names of this host's nodes, by id."""
        return {plan.node_id: plan.name for plan in self.config.nodes}

    def node_name(self, node: NodeRecord) -> str:
        """Return a node's display name, which is its address for a node on another host."""
        return self.names.get(node.node_id) or f"{node.host}:{node.port}"

    def node_name_by_id(self, node_id: NodeId) -> str:
        """Return the display name of a node that may have left the cluster."""
        node = self.view.get(node_id)
        return f"node {node_id:.8}, which has left the cluster" if node is None else self.node_name(node)

    @property
    def local_replies(self) -> list[tuple[NodePlan, NodeInfo]]:
        """This host's nodes that have responded, each with its reply."""
        return [
            (plan, reply) for plan in self.config.active_nodes if (reply := self.replies.get(plan.node_id))
        ]

    def impact(self, *node_ids: NodeId, operations: str = "reads and writes") -> str:
        """Describe the ports and the share of the keys that depend on these nodes."""
        nodes = [*filter(None, map(self.view.get, node_ids))]
        primaries = [each for each in nodes if each.role is Role.PRIMARY]
        replicated = [each for each in map(self.view.primary_of, nodes) if each and each not in primaries]
        waits = self.bus.waits if self.bus else ()
        lacking_acks = [(each.slots, each.plain_port) for each in waits if "NOACK" in each.waits_for]
        blocked = [each for each in replicated if (each.slots, each.plain_port) in lacking_acks]
        outages = (_describe_data(operations, primaries), _describe_data("writes", blocked))
        return ", and ".join(filter(None, outages)) or _describe_data("the redundancy", replicated)

    @property
    def fix_slots_remedy(self) -> Remedy:
        """The `redis-cli --cluster fix` remedy, for partially migrated or unassigned slots."""
        node = next(node for node in self.view.nodes if not node.plain_port)
        command = f"{redis_cli_command(self.config.settings)} --cluster fix {shlex.quote(address_of(node))}"
        return Remedy("repair the slots", command, needs_supervisor=True)

    @property
    def auto_placement_remedy(self) -> Remedy:
        """The remedy for missing or badly placed replicas under automatic placement."""
        return Remedy("follow the advice for the placement, or its progress", self.format_cmd("status"))

    def restart_remedy(self, node: NodeRecord) -> Remedy:
        """Return the remedy that restarts a local or remote node."""
        if node.node_id in self.names:
            return restart_node_remedy(self.node_name(node), self.format_cmd)
        return remote_host_remedy(node.bus_host, f"restart {node.port}")

    def recovery_remedy(self, node: NodeRecord) -> Remedy:
        """Return the remedy for an unresponsive local or remote node."""
        if node.node_id in self.names:
            return self.restart_remedy(node)
        return Remedy(
            f"run `{program_name()} up --detach` on {node.bus_host}; if the node is running there, allow "
            f"connections to {address_of(node)} in firewalls and routes"
        )

    def add_replica_remedy(self, primary: NodeRecord) -> Remedy:
        """Return the remedy that adds a replica to a local or remote primary."""
        if self.has_auto_placement:
            return self.auto_placement_remedy
        command = f"add-node --replica-of {self.names.get(primary.node_id) or address_of(primary)}"
        if not self.names:
            return remote_host_remedy("a host with nodes", command)
        return Remedy("add a replica", self.format_cmd(command), needs_supervisor=True)


def _describe_data(operations: str, primaries: list[NodeRecord]) -> str:
    data = sorted({f"port {each.plain_port}" for each in primaries if each.plain_port})
    if count := sum({each.node_id: each.slot_count for each in primaries}.values()):
        data.append(f"{max(100 * count // SLOT_COUNT, 1)} % of the sharded keys")
    return f"{operations} of {join_with_and(data)}" if data else ""


def address_of(node: NodeRecord) -> str:
    """The ``HOST:PORT`` at which a node accepts connections."""
    host = node.bus_host if node.host in WILDCARD_HOSTS and node.bus_port else node.host
    return f"{url_host(host or '127.0.0.1')}:{node.port}"

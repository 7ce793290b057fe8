"""The nodes and the client ports of a host."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, Self

import attrs

from pycluster.runtime import clock
from pycluster.supervisor.configuration.ports import Port, PortKind


def settings_by_port(settings: Mapping[Any, Mapping[str, str]]) -> dict[int, dict[str, str]]:
    """Convert the keys of per-port settings, which are strings in JSON, to port numbers."""
    return {int(port): dict(overrides) for port, overrides in settings.items() if overrides}


@attrs.frozen(kw_only=True)
class NodePlan:
    """A node's static configuration. Its role may have changed since it was configured; its id and port never
    change.

    `plain_port` is the plain port of its shard, or 0 for a node of the sharded keyspace. A node with
    `is_leaving` is being removed: it is no longer started, and the next supervisor resumes the removal.
    """

    node_id: str
    port: int
    replica_of: str | None = None
    plain_port: int = 0
    is_leaving: bool = False

    @property
    def name(self) -> str:
        """The node's display name, which is its port."""
        return str(self.port)


@attrs.frozen(kw_only=True)
class Topology:
    """The part of `ClusterConfig` that lists the host's nodes and client ports.

    Attributes:
        nodes_first: The initial number of sharded nodes; 0 if it is unchanged.
        ports: The client ports by number. The supervisor holds their listening sockets.
        port_settings: Setting overrides for the nodes of each port that has its own shard.
    """

    nodes: tuple[NodePlan, ...]
    nodes_first: int = 0
    ports: dict[int, Port] = attrs.field(factory=dict)
    port_settings: dict[int, dict[str, str]] = attrs.field(factory=dict, converter=settings_by_port)

    @property
    def plain_ports(self) -> tuple[int, ...]:
        """The ports that identify the shards without slots, including those of Redis and memcached ports."""
        ports = (plan.plain_port for plan in self.nodes if plan.plain_port)
        return (*dict.fromkeys(ports), *self.relayed_ports)

    @property
    def relayed_ports(self) -> tuple[int, ...]:
        """The `plain_ports` whose data is only on other hosts."""
        ports = {each.number for each in self.ports.values() if each.has_own_shard}
        return tuple(sorted(ports - {plan.plain_port for plan in self.nodes}))

    @property
    def closing_ports(self) -> set[int]:
        """The `plain_ports` whose local nodes are all being removed."""
        leaving = {plan.plain_port for plan in self.nodes if plan.is_leaving}
        return leaving - {0, *(plan.plain_port for plan in self.active_nodes)}

    @property
    def open_ports(self) -> list[Port]:
        """The ports except `closing_ports`."""
        closing = self.closing_ports
        return [each for each in self.ports.values() if each.number not in closing]

    @property
    def proxy_ports(self) -> list[Port]:
        """The ports that the proxy serves."""
        return [each for each in self.ports.values() if each.is_proxied]

    @property
    def shared_ports(self) -> tuple[int, ...]:
        """The ports whose listening sockets the nodes, the bus and the relay share."""
        return tuple(sorted(each.number for each in self.ports.values() if not each.is_proxied))

    def port_numbers(self, *kinds: PortKind) -> tuple[int, ...]:
        """Return the numbers of the ports of these kinds."""
        return tuple(each.number for each in self.ports.values() if each.kind in kinds)

    def port_option(self, plain_port: int) -> str:
        """Return the `up` option that configures a shard without slots, which this host may not serve."""
        return self.ports.get(plain_port, Port(plain_port, "plain")).option

    def client_ports(self, plain_port: int) -> tuple[int, ...]:
        """Return a shard's own port and its memcached ports; empty if `plain_port` is 0."""
        return tuple(dict.fromkeys((plain_port, *self.memcached_databases(plain_port)))) if plain_port else ()

    def node_listener_ports(self, plain_port: int) -> tuple[int, ...]:
        """Return the `client_ports` whose listening sockets the shard's nodes hold."""
        return tuple(port for port in self.client_ports(plain_port) if port in self.shared_ports)

    def memcached_databases(self, plain_port: int) -> dict[int, int]:
        """Map each memcached port that a shard's nodes serve to its database."""
        memcached = (each for each in self.ports.values() if each.kind == "memcached" and not each.is_proxied)
        return {each.number: each.database for each in memcached if each.plain_port == plain_port}

    @property
    def active_nodes(self) -> tuple[NodePlan, ...]:
        """The nodes that are not being removed."""
        return tuple(plan for plan in self.nodes if not plan.is_leaving)

    @property
    def sharded_nodes(self) -> tuple[NodePlan, ...]:
        """The primaries and replicas of the sharded keyspace."""
        return tuple(plan for plan in self.nodes if not plan.plain_port)

    def nodes_of_port(self, name: str) -> list[NodePlan]:
        """Return this host's nodes of the Redis port or plain port with the number `name`."""
        return [plan for plan in self.active_nodes if plan.plain_port and str(plan.plain_port) == name]

    def with_plain_port(
        self,
        plain_port: int,
        ports: Sequence[int],
        *,
        primary_id: str | None = None,
        new_id: Callable[[], str] = clock.new_node_id,
    ) -> Self:
        """Return a copy with nodes for another plain port. The nodes themselves listen on `ports`.

        They form a new shard, or replicate from `primary_id`, the shard's primary on another host.
        """
        ids = [new_id() for _ in ports]
        primary = primary_id or ids[0]
        plans = tuple(
            NodePlan(
                node_id=node_id,
                port=port,
                replica_of=None if node_id == primary else primary,
                plain_port=plain_port,
            )
            for node_id, port in zip(ids, ports, strict=True)
        )
        return self._replace_nodes((*self.nodes, *plans))

    def with_nodes(self, plans: Iterable[NodePlan]) -> Self:
        """Return a copy with these nodes added, replacing existing nodes with the same id."""
        changed = {plan.node_id: plan for plan in (*self.nodes, *plans)}
        return self._replace_nodes(changed.values())

    def without_nodes(self, node_ids: Collection[str]) -> Self:
        """Return a copy without the given nodes."""
        return self._replace_nodes(plan for plan in self.nodes if plan.node_id not in node_ids)

    def with_port_settings(self, port_settings: Mapping[int, Mapping[str, str]]) -> Self:
        """Return a copy with these per-port settings merged in. An empty value removes the override."""
        ports = {**self.port_settings}
        for port, given in port_settings.items():
            overrides = {**ports.get(port, {}), **given}
            ports[port] = {name: value for name, value in overrides.items() if value}
        return attrs.evolve(self, port_settings=ports)

    def with_ports(self, ports: Iterable[Port]) -> Self:
        """Return a copy with exactly these ports. A later port replaces an earlier one with its number."""
        return attrs.evolve(self, ports={each.number: each for each in ports})

    def with_closing_shards(self, plain_ports: Collection[int]) -> Self:
        """Return a copy in which these ports' nodes are leaving. A port without local nodes is removed."""
        leaving = (
            attrs.evolve(plan, is_leaving=True) for plan in self.nodes if plan.plain_port in plain_ports
        )
        changed = self.with_nodes(leaving).without_shards({*plain_ports} & {*self.relayed_ports})
        return attrs.evolve(changed, port_settings=self.without_shards(plain_ports).port_settings)

    def without_shards(self, plain_ports: Collection[int]) -> Self:
        """Return a copy without the ports and the settings of these shards."""
        settings = {port: each for port, each in self.port_settings.items() if port not in plain_ports}
        remaining = (each for each in self.ports.values() if each.plain_port not in plain_ports)
        return attrs.evolve(self.with_ports(remaining), port_settings=settings)

    def _replace_nodes(self, plans: Iterable[NodePlan]) -> Self:
        first, changed = self.nodes_first or len(self.sharded_nodes), attrs.evolve(self, nodes=tuple(plans))
        added = {port: Port(port, "plain") for port in changed.plain_ports if port not in self.ports}
        return attrs.evolve(
            changed, ports=self.ports | added, nodes_first=0 if first == len(changed.sharded_nodes) else first
        )

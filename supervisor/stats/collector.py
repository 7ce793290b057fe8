"""Queries all nodes of a host concurrently over persistent connections, and the bus for the cluster state."""

from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import Generic, NamedTuple, Protocol, TypeVar

import attrs
import trio

from pycluster.cluster.messages.local import BusStatus
from pycluster.cluster.view import NodeId, NodeRecord, Role, ShardId
from pycluster.runtime import clock
from pycluster.runtime.parsing.info import PARSE_ERRORS
from pycluster.supervisor.connections.bus_watchdog import BusUnresponsiveError, query_bus_status
from pycluster.supervisor.connections.node_connection import NodeConnection
from pycluster.supervisor.connections.probe import Target
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.report.node_replies import ProbeError

F = TypeVar("F")
F_co = TypeVar("F_co", covariant=True)

BUS_TIMEOUT_S = 0.5


class Query(Protocol[F_co]):
    """A pipeline of commands to send to each node, and the parser for its replies."""

    @property
    def request(self) -> bytes:
        """The RESP-encoded commands."""

    @property
    def reply_count(self) -> int:
        """The number of replies to expect."""

    @property
    def decode_errors(self) -> str:
        """The `codecs` error handler for invalid UTF-8 in replies."""

    def parse(self, replies: Sequence[object]) -> F_co:
        """Parse the replies. Raise `ProbeError` if the node returned an error."""


@attrs.frozen(kw_only=True)
class NodeResult(Generic[F]):
    """A node's parsed reply, or the `problem` that prevented a reply. `host` is the address that
    clients use.
    """

    plan: NodePlan
    host: str
    value: F | None = None
    problem: str = ""
    duration_s: float = 0.0


@attrs.frozen(kw_only=True)
class Sample(Generic[F]):
    """One round of query results. `bus` lists the nodes of all hosts, and is None if the bus did not
    respond.
    """

    config: ClusterConfig
    results: tuple[NodeResult[F], ...]
    bus: BusStatus | None
    time_s: float = 0.0
    """When the round finished, on trio's clock."""

    @cached_property
    def values(self) -> dict[NodeId, F]:
        """The parsed replies of the nodes that responded, by node id."""
        return {each.plan.node_id: each.value for each in self.results if each.value is not None}

    @cached_property
    def records(self) -> dict[NodeId, NodeRecord]:
        """The nodes that the bus lists, by node id."""
        return {each.record.node_id: each.record for each in self.bus.nodes} if self.bus else {}

    @cached_property
    def primaries(self) -> dict[ShardId, NodeRecord]:
        """The primaries that the bus lists, by shard id."""
        return {each.shard_id: each for each in self.records.values() if each.role is Role.PRIMARY}

    @cached_property
    def names(self) -> dict[NodeId, str]:
        """The display names by node id: ports on a single host, otherwise addresses."""
        is_multi_host = len({each.host for each in self.results}) > 1
        return {
            each.plan.node_id: f"{each.host}:{each.plan.port}" if is_multi_host else each.plan.name
            for each in self.results
        }

    def shard_of(self, plan: NodePlan) -> str:
        """Identify a node's shard. Without the bus, the id of the configured primary stands for the shard."""
        record = self.records.get(plan.node_id)
        return record.shard_id if record else plan.replica_of or plan.node_id


class Endpoint(NamedTuple):
    """A node, the ``host`` at which clients reach it, and the ``target`` to connect to."""

    plan: NodePlan
    host: str
    target: Target


def endpoints(config: ClusterConfig, bus: BusStatus | None, *, as_member: bool = True) -> list[Endpoint]:
    """Return the nodes of this host, followed by the nodes of other hosts that `bus` lists.

    With `as_member`, connections authenticate with the cluster secret and bypass all ACL rules.
    """
    local_ids = {plan.node_id for plan in config.nodes}
    nodes = [
        Endpoint(plan, config.public_host, Target.for_local_node(config, plan))
        for plan in config.active_nodes
    ]
    nodes += [
        Endpoint(
            NodePlan(node_id=node.node_id, port=node.port, plain_port=node.plain_port),
            node.host,
            Target.for_node(config, node.host, node.port, is_plain=bool(node.plain_port)),
        )
        for node in (each.record for each in (bus.nodes if bus else ()))
        if node.node_id not in local_ids
    ]
    if as_member:
        return nodes
    return [each._replace(target=attrs.evolve(each.target, secret="")) for each in nodes]


class NodeConnections:
    """One persistent connection per node. Several tasks may query concurrently.

    Args:
        timeout_s: The reply timeout per node.
    """

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._links: dict[Target, NodeConnection] = {}

    async def query(
        self, nodes: Sequence[Endpoint], query_for: Callable[[NodePlan], Query[F]]
    ) -> tuple[NodeResult[F], ...]:
        """Query ``nodes`` concurrently, and close the connections to all other nodes."""
        unused, targets = self._links, {node.target for node in nodes}
        self._links = {target: unused.pop(target, NodeConnection(target)) for target in targets}
        results: dict[str, NodeResult[F]] = {}
        async with trio.open_nursery() as tasks:
            for link in unused.values():
                tasks.start_soon(link.close)
            for node in nodes:
                link = self._links[node.target]
                tasks.start_soon(self._query_node, node, link, query_for(node.plan), results)
        return tuple(results[node.plan.node_id] for node in nodes)

    async def _query_node(
        self, node: Endpoint, link: NodeConnection, query: Query[F], results: dict[str, NodeResult[F]]
    ) -> None:
        started_ms = clock.monotonic_ms()
        value: F | None = None
        problem = ""
        try:
            replies = await link.query(
                query.request,
                query.reply_count,
                timeout_s=self._timeout_s,
                text_errors=query.decode_errors,
            )
            value = query.parse(replies)
        except ProbeError as exc:
            problem = str(exc)
        except PARSE_ERRORS as exc:
            problem = f"malformed reply: {exc!r:.200}"
        results[node.plan.node_id] = NodeResult(
            plan=node.plan,
            host=node.host,
            value=value,
            problem=problem,
            duration_s=(clock.monotonic_ms() - started_ms) / 1_000,
        )


class Collector(Generic[F]):
    """Polls the nodes of one host. Configuration changes take effect at the next poll.

    Args:
        directory: The cluster directory.
        make_query: Builds the query for each kind of node, such as `StatsQuery.full`.
        timeout_s: The reply timeout per node.
        include_remote: Also query the nodes of other hosts.
    """

    def __init__(
        self,
        directory: ClusterDirectory,
        make_query: Callable[..., Query[F]],
        *,
        timeout_s: float,
        include_remote: bool = False,
    ) -> None:
        self._include_remote = include_remote
        self._directory = directory
        self._queries = {is_plain: make_query(is_plain=is_plain) for is_plain in (False, True)}
        self._config: ClusterConfig | None = None
        self._stamp: tuple[int, int] | None = None
        self._links = NodeConnections(timeout_s)
        self.bus: BusStatus | None = None

    @property
    def config(self) -> ClusterConfig:
        """The current contents of `cluster.json`. Raises `SupervisorError` if the file is unreadable."""
        try:
            stat = self._directory.config_file.stat()
            stamp = (stat.st_mtime_ns, stat.st_ino)
        except OSError:
            stamp = None
        if self._config is None or stamp not in (None, self._stamp):
            loaded = self._directory.load_config()
            if loaded is None:
                raise SupervisorError(f"no cluster found in {self._directory.path}")
            self._config, self._stamp = loaded, stamp
        return self._config

    async def collect(self) -> Sample[F]:
        """Query the bus and all nodes, each with a timeout. Raise `SupervisorError` if the configuration is
        unreadable.
        """
        config = self.config
        async with trio.open_nursery() as tasks:
            if self._include_remote:
                # The bus provides the addresses of the remote nodes, so query it first.
                await self._refresh_bus()
            else:
                tasks.start_soon(self._refresh_bus)
            nodes = endpoints(config, self.bus if self._include_remote else None)
            results = await self._links.query(nodes, lambda plan: self._queries[bool(plan.plain_port)])
        return Sample(config=config, results=results, bus=self.bus, time_s=trio.current_time())

    async def _refresh_bus(self) -> None:
        """Refresh the bus status. The node list is fetched only if the view has changed."""
        query = partial(query_bus_status, self._directory.bus_socket, timeout_s=BUS_TIMEOUT_S)
        try:
            status, known = await query(), self.bus
            if known is None or (known.pid, known.view_version) != (status.pid, status.view_version):
                self.bus = await query(with_nodes=True)
            else:
                self.bus = attrs.evolve(status, nodes=known.nodes)
        except BusUnresponsiveError:
            self.bus = None

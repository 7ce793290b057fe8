"""Queries nodes concurrently: once over new connections, or repeatedly over persistent connections."""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any

import attrs
import trio

from pycluster.cluster.messages.local import BusStatus
from pycluster.runtime import clock
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.adoption import is_supervised
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.bus_watchdog import BusUnresponsiveError, query_bus_status
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query
from pycluster.supervisor.monitoring.connections.node_connection import NodeConnection
from pycluster.supervisor.monitoring.connections.probe import (
    PROBE_TIMEOUT_S,
    Target,
    map_concurrently,
    query_blocking,
)
from pycluster.supervisor.monitoring.connections.proxy_control import query_proxy_stats
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.queries import STATUS_QUERY
from pycluster.supervisor.monitoring.sample import NodeState, Sample, all_nodes, local_nodes

BUS_TIMEOUT_S = 2.0


def query_nodes[R](
    nodes: Iterable[NodeState[Any]], query: Query[R], *, timeout_s: float = PROBE_TIMEOUT_S
) -> tuple[NodeState[R], ...]:
    """Query `nodes` once, concurrently because some may hang. Blocks."""

    def query_node(node: NodeState[Any]) -> NodeState[R]:
        try:
            return attrs.evolve(node, reply=query_blocking(node.target, query, timeout_s=timeout_s))
        except ProbeError as exc:
            return attrs.evolve(node, reply=None, problem=str(exc))

    return tuple(map_concurrently(query_node, nodes))


def probe_nodes(config: ClusterConfig, plans: Iterable[NodePlan]) -> list[NodeInfo | None]:
    """Fetch the status of local nodes. The result is None for a node that does not reply. Blocks."""
    return [node.reply for node in query_nodes(local_nodes(config, plans), STATUS_QUERY)]


async def probe_node(target: Target) -> NodeInfo:
    """Fetch a node's status. Raises `ProbeError` if there is no valid reply within `PROBE_TIMEOUT_S`."""
    return await NodeConnection(target).query(STATUS_QUERY, timeout_s=PROBE_TIMEOUT_S, keep_open=False)


class NodeConnections:
    """One persistent connection per node. Several tasks may query concurrently.

    Each connection authenticates with the cluster secret. It then counts as no client, and bypasses all ACL
    rules until a query resets its user.

    Args:
        timeout_s: The reply timeout per node.
    """

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._links: dict[Target, NodeConnection] = {}

    async def query[R](
        self, nodes: Sequence[NodeState[Any]], query: Query[R], *, closes_others: bool = True
    ) -> tuple[NodeState[R], ...]:
        """Query `nodes` concurrently. By default, close the connections to all other nodes."""
        targets = [node.target for node in nodes]
        known = self._links
        links = {target: known.get(target) or NodeConnection(target) for target in set(targets)}
        unused = {target: link for target, link in known.items() if closes_others and target not in links}
        self._links = links if closes_others else known | links
        results = list(nodes)

        async def query_node(index: int, link: NodeConnection) -> None:
            started_ms, reply, problem = clock.monotonic_ms(), None, ""
            try:
                reply = await link.query(query, timeout_s=self._timeout_s)
            except ProbeError as exc:
                problem = str(exc)
            duration_s = (clock.monotonic_ms() - started_ms) / 1_000
            results[index] = attrs.evolve(nodes[index], reply=reply, problem=problem, duration_s=duration_s)

        async with trio.open_nursery() as tasks:
            for link in unused.values():
                tasks.start_soon(link.close)
            for index, target in enumerate(targets):
                tasks.start_soon(query_node, index, links[target])
        return tuple(results)

    async def aclose(self) -> None:
        """Close all connections, even if the calling task is cancelled."""
        for link in self._links.values():
            await link.close()


class Collector[R]:
    """Polls the bus, the nodes and the proxy of one host. Configuration changes take effect at the next poll.

    Args:
        directory: The cluster directory.
        query: The query for each node.
        timeout_s: The reply timeout per node.
        include_remote: Also query the nodes of other hosts.
    """

    def __init__(
        self, directory: ClusterDirectory, query: Query[R], *, timeout_s: float, include_remote: bool = False
    ) -> None:
        self._include_remote = include_remote
        self._directory = directory
        self._query = query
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

    async def collect(self) -> Sample[R]:
        """Query the bus and all nodes, each with a timeout. Raise `SupervisorError` if the configuration is
        unreadable.
        """
        config = self.config
        proxy_stats: dict[int, dict[str, Any]] = {}

        async def query_proxy() -> None:
            proxy_stats.update(await trio.to_thread.run_sync(query_proxy_stats, self._directory))

        async with trio.open_nursery() as tasks:
            if config.proxy_ports:
                tasks.start_soon(query_proxy)
            if self._include_remote:
                # The bus provides the addresses of the remote nodes, so query it first.
                await self._refresh_bus()
            else:
                tasks.start_soon(self._refresh_bus)
            nodes = all_nodes(config, self.bus if self._include_remote else None)
            results = await self._links.query(nodes, self._query)
        return Sample(
            config=config,
            nodes=results,
            bus=self.bus,
            time_s=trio.current_time(),
            proxy_stats=proxy_stats,
            has_supervisor=is_supervised(self._directory),
        )

    async def query_also[T](
        self, nodes: Sequence[NodeState[Any]], query: Query[T]
    ) -> tuple[NodeState[T], ...]:
        """Send another query to some of the polled nodes, over their open connections."""
        return await self._links.query(nodes, query, closes_others=False)

    async def aclose(self) -> None:
        """Close the connections to the nodes."""
        await self._links.aclose()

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

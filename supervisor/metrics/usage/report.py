"""Builds the usage report of every port of a cluster."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import attrs
import trio

from pycluster.cluster.view import NodeRecord, Role
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.metrics.credentials import Credentials
from pycluster.supervisor.metrics.usage.client_checks import find_client_checked
from pycluster.supervisor.metrics.usage.estimates import PatternUsage, estimate_usage
from pycluster.supervisor.metrics.usage.node_sampler import NodeSampler
from pycluster.supervisor.metrics.usage.port_sampler import Budget, PortSampler, SampledNode
from pycluster.supervisor.monitoring.sample import locate_node
from pycluster.supervisor.wording import group_by_problem, join_with_and

if TYPE_CHECKING:
    from pycluster.cluster.messages.local import BusStatus

FILTERED_NOTE = "covers only the keys that this user may read"
IMPRECISE_NOTE = (
    "the sample is too small, so shares may be off by more than 3 points; "
    "`pycluster usage --time SECONDS` samples for longer"
)


@attrs.frozen(kw_only=True)
class PortUsage:
    """The estimates for one keyspace.

    Attributes:
        name: The ports at which clients reach the keyspace.
        plain_port: The port that identifies a shard without slots; 0 for the shards with slots.
        total: The sum of `patterns`.
        problems: The shards and replicas that the estimates omit, each with the cause.
        is_filtered: The estimates omit keys that the user may not read.
        is_precise: The samples are large enough for shares within 3 points.
    """

    name: str
    plain_port: int
    total: PatternUsage
    patterns: Sequence[PatternUsage]
    problems: Sequence[str]
    is_filtered: bool
    is_precise: bool

    @property
    def notes(self) -> list[str]:
        """The caveats to display with the estimates."""
        return [
            *(f"incomplete: {each}" for each in self.problems),
            *([FILTERED_NOTE] if self.is_filtered else []),
            *([] if self.is_precise else [IMPRECISE_NOTE]),
        ]

    def to_plain(self) -> dict[str, Any]:
        """Convert to JSON fields."""
        total = self.total.to_plain()
        return {
            "name": self.name,
            "plain_port": self.plain_port,
            "is_estimate": True,
            "is_complete": not self.problems,
            "is_filtered": self.is_filtered,
            "is_precise": self.is_precise,
            "notes": self.notes,
            "total": {
                name: total[name] for name in total if name not in ("pattern", "keys_share", "memory_share")
            },
            "patterns": [each.to_plain() for each in self.patterns],
        }


async def collect_usage(
    config: ClusterConfig,
    bus: BusStatus | None,
    credentials: Credentials | None,
    *,
    count: int,
    budget: Budget,
) -> list[PortUsage]:
    """Sample the nodes of all hosts. Return the sharded keyspace, then the other ports in ascending order.

    Args:
        config: This host's configuration.
        bus: The status of this host's bus, with its nodes.
        credentials: The user whose permissions apply, or None for full access.
        count: The number of patterns to list per port.
        budget: The size of each port's samples.

    Raises:
        SupervisorError: The bus did not respond, so the shards are unknown.
    """
    if bus is None or not bus.nodes:
        raise SupervisorError(
            "cannot list the shards, because the bus is not responding; run `pycluster status`"
        )
    records = [each.record for each in bus.nodes]
    gaps = KeyspaceGaps.find(config, [each for each in records if each.role is Role.PRIMARY])
    reports: dict[int, PortUsage] = {}

    async def report_port(plain_port: int) -> None:
        own = [each for each in records if each.plain_port == plain_port]
        nodes = [_sampled_node(config, each, credentials) for each in own]
        sampler = PortSampler(nodes, budget)
        try:
            samples = await sampler.collect()
        finally:
            for node in nodes:
                await node.sampler.close()
        # The console's process also answers readiness probes.
        total, patterns = await trio.to_thread.run_sync(estimate_usage, samples, count)
        if unknown := await _patterns_without_hit_rate(nodes, [each.pattern for each in patterns]):
            total = attrs.evolve(total, hit_share=None)
            patterns = [
                attrs.evolve(each, hit_share=None) if each.pattern in unknown else each for each in patterns
            ]
        gap = (
            KeyspaceGaps(ports=(plain_port,) * (plain_port in gaps.ports))
            if plain_port
            else KeyspaceGaps(gaps.slots)
        )
        reports[plain_port] = PortUsage(
            name=_port_name(config, plain_port),
            plain_port=plain_port,
            total=total,
            patterns=patterns,
            problems=[*([f"no shard serves {gap}"] if gap else []), *_describe_failures(nodes)],
            is_filtered=any(node.sampler.is_filtered for node in nodes),
            is_precise=sampler.is_precise(),
        )

    async with trio.open_nursery() as tasks:
        for plain_port in {0, *(each.plain_port for each in records), *gaps.ports}:
            tasks.start_soon(report_port, plain_port)
    return [reports[port] for port in sorted(reports)]


async def _patterns_without_hit_rate(nodes: Sequence[SampledNode], patterns: Sequence[str]) -> set[str]:
    unknown: set[str] = set()

    async def check(node: SampledNode) -> None:
        unknown.update(await find_client_checked(node.sampler.target, node.reads.rows, patterns))

    async with trio.open_nursery() as tasks:
        for node in nodes:
            if node.is_primary and not node.problem:  # caches read only from primaries
                tasks.start_soon(check, node)
    return unknown


def _sampled_node(config: ClusterConfig, record: NodeRecord, credentials: Credentials | None) -> SampledNode:
    located = locate_node(config, record, record.plain_port)
    is_primary = record.role is Role.PRIMARY
    return SampledNode(
        name=located.name,
        is_primary=is_primary,
        sampler=NodeSampler(located.target, credentials),
        problem="is not serving its shard" if is_primary and record.run_id is None else "",
    )


def _describe_failures(nodes: Sequence[SampledNode]) -> list[str]:
    return [
        f"omits the {omitted} {line}"
        for omitted, is_primary in (("shard of", True), ("reads at replica", False))
        for line in group_by_problem(
            ((node.name, node.problem) for node in nodes if node.problem and node.is_primary == is_primary),
            ": ",
        )
    ]


def _port_name(config: ClusterConfig, plain_port: int) -> str:
    """Name a keyspace by the ports at which clients of this host reach it."""
    ports = {
        each.number
        for each in config.ports.values()
        if each.plain_port == plain_port and each.kind != "plain"
    }
    names = [f"{config.ports[port].label} port {port}" for port in sorted(ports)]
    if plain_port not in ports:
        names.insert(0, f"port {plain_port}" if plain_port else "cluster")
    return join_with_and(names)

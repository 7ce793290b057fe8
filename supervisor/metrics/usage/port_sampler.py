"""Samples the nodes of one port.

Random keys give the key counts. Memory needs more, because a few large values can hold most of it, so the
nodes examine many more keys and return a size-weighted sample of them. The largest keys, which the nodes
track anyway, are counted exactly. If the result is still uncertain, the nodes scan until the deadline.
"""

import math
from collections.abc import Awaitable, Callable, Sequence

import attrs
import trio

from pycluster.supervisor.metrics.polled_keys import POLLED_KEYS
from pycluster.supervisor.metrics.usage.estimates import PortSamples, WeightedRows, memory_standard_error
from pycluster.supervisor.metrics.usage.node_sampler import NAME_BYTES_MAX, NodeSample, NodeSampler, Source
from pycluster.supervisor.monitoring.connections.exchange import ProbeError

STANDARD_ERROR_MAX = 0.008
"""This standard error keeps an estimated share within 3 percentage points with near certainty."""
KEY_ROWS_MIN = round((0.5 / STANDARD_ERROR_MAX) ** 2)
"""The number of random keys that gives this standard error."""
UNEXPLAINED_SHARE_MAX = 0.03
"""A larger difference between the estimated memory and the nodes' own count suggests unsampled large keys."""
OVERHEAD_BYTES_PER_KEY = 3
OVERHEAD_BYTES_PER_NODE = 1 << 20
"""Memory in the nodes' count that belongs to no key: spare capacity of the tables, and client buffers."""
EVENTS_PER_NODE_MIN = 1_024
PERIOD_S_MIN = 1.0
"""The shortest period over which events are averaged, because a few events do not establish a rate."""
_NO_ROWS = WeightedRows(())


@attrs.frozen(kw_only=True)
class Budget:
    """The size of a port's samples, which is independent of its number of keys.

    Attributes:
        keys: Random keys to fetch. A port with fewer keys is counted exactly.
        examined_keys: Random keys whose size the nodes examine. A port with fewer keys is scanned instead.
        memory_rows: The size-weighted sample of the examined keys.
        events: Reads to fetch, and evictions to fetch.
        time_s: The time after which sampling stops early.
    """

    keys: int = 32_768
    examined_keys: int = 524_288
    memory_rows: int = 8_192
    events: int = 24_576
    time_s: float = 1.0


@attrs.define(kw_only=True)
class SampledNode:
    """A node and its samples so far. After a failure, `problem` holds the cause."""

    name: str
    is_primary: bool
    sampler: NodeSampler
    problem: str = ""
    key_count: int = 0
    used_bytes: int = 0
    largest: WeightedRows = _NO_ROWS
    keys: WeightedRows = _NO_ROWS
    memory: Sequence[WeightedRows] = ()
    reads: WeightedRows = _NO_ROWS
    evictions: WeightedRows = _NO_ROWS


class PortSampler:
    """Collects the samples of `nodes`: the primaries and replicas of all shards of a port."""

    def __init__(self, nodes: Sequence[SampledNode], budget: Budget) -> None:
        self._nodes = nodes
        self._budget = budget
        self._deadline_s = math.inf
        self._key_count = 0

    async def collect(self) -> PortSamples:
        """Return the samples of the nodes that respond, and set `problem` on the remaining nodes."""
        await _for_each(self._nodes, self._fetch_totals)
        self._deadline_s = trio.current_time() + self._budget.time_s
        self._key_count = sum(node.key_count for node in self._primaries)
        await _for_each(self._nodes, self._sample_keys_and_events)
        if self._key_count > self._budget.examined_keys:
            await _for_each(self._primaries, self._sample_memory)
        if self._key_count > self._budget.keys and (
            self._key_count <= self._budget.examined_keys or not self._is_memory_precise()
        ):
            await _for_each(self._primaries, self._scan_memory)
        return PortSamples(
            keys=[node.keys for node in self._primaries],
            memory=[each for node in self._primaries for each in node.memory],
            reads=[node.reads for node in self._nodes if not node.problem],
            evictions=[node.evictions for node in self._primaries],
        )

    def is_precise(self) -> bool:
        """Whether the collected samples are large enough for shares within 3 points."""
        keys = [node.keys for node in self._primaries]
        is_census = all(each.is_census for each in keys)
        return is_census or (
            sum(len(each.rows) for each in keys) >= KEY_ROWS_MIN and self._is_memory_precise()
        )

    @property
    def _primaries(self) -> list[SampledNode]:
        return [node for node in self._nodes if node.is_primary and not node.problem]

    def _is_memory_precise(self) -> bool:
        nodes = self._primaries
        memory = [each for node in nodes for each in node.memory]
        if memory_standard_error(memory) > STANDARD_ERROR_MAX:
            return False
        if all(each.is_census for each in memory):
            return True
        if any(node.sampler.is_filtered for node in nodes):
            # The nodes' count includes keys that the user may not read, so it cannot confirm the estimate.
            return False
        used_bytes = sum(node.used_bytes for node in nodes)
        missing_bytes = used_bytes - sum(sum(each.amounts()) for each in memory)
        overhead_bytes = OVERHEAD_BYTES_PER_KEY * self._key_count + OVERHEAD_BYTES_PER_NODE * len(nodes)
        tolerance_bytes = UNEXPLAINED_SHARE_MAX * used_bytes
        return -tolerance_bytes <= missing_bytes <= tolerance_bytes + overhead_bytes

    async def _fetch_totals(self, node: SampledNode) -> None:
        sample = await node.sampler.sample("LARGEST")
        node.key_count, node.used_bytes = sample.node_keys, sample.node_bytes
        # A truncated name does not identify its key in another sample.
        rows = [row for row in sample.rows if len(row.name.encode(errors="surrogateescape")) < NAME_BYTES_MAX]
        node.largest = WeightedRows(rows, is_census=True)

    async def _sample_keys_and_events(self, node: SampledNode) -> None:
        if node.is_primary:
            if self._key_count <= self._budget.keys or not node.key_count:
                node.keys = await self._count_keys(node)
                node.memory = [node.keys]
            else:
                sample = await self._random_keys(node, self._budget.keys, step_bytes=1)
                node.keys = WeightedRows(sample.rows, sample.node_keys / max(sample.examined, 1))
                node.memory = _with_largest(node, node.keys)
            node.evictions = await self._events(node, "EVICTIONS")
        node.reads = await self._events(node, "READS")

    async def _count_keys(self, node: SampledNode) -> WeightedRows:
        """Fetch all keys of a small node. The limit applies only if the node has grown meanwhile."""
        sample = await node.sampler.sample("SCAN", count=2 * self._budget.keys)
        if sample.cursor == "0":
            return WeightedRows(sample.rows, is_census=True)
        sample = await node.sampler.sample("RANDOM", count=self._budget.keys, deadline_s=self._deadline_s)
        return WeightedRows(sample.rows, sample.node_keys / max(sample.examined, 1))

    async def _events(self, node: SampledNode, source: Source) -> WeightedRows:
        count = max(self._budget.events // len(self._nodes), EVENTS_PER_NODE_MIN)
        sample = await node.sampler.sample(source, count=count, deadline_s=self._deadline_s)
        rows = [row for row in sample.rows if row.name not in POLLED_KEYS]
        return WeightedRows(rows, 1 / max(sample.age_s, PERIOD_S_MIN))

    async def _sample_memory(self, node: SampledNode) -> None:
        step_bytes = self._step_bytes(self._budget.examined_keys)
        sample = await self._random_keys(node, self._budget.examined_keys, step_bytes=step_bytes)
        # If the deadline truncated this sample, the sample of random keys may be more accurate.
        if sample.examined > len(node.keys.rows):
            rows = WeightedRows(sample.rows, sample.node_keys / sample.examined, step_bytes)
            node.memory = _with_largest(node, rows)

    async def _scan_memory(self, node: SampledNode) -> None:
        step_bytes = self._step_bytes(self._key_count)
        sample = await node.sampler.sample("SCAN", step_bytes=step_bytes, deadline_s=self._deadline_s)
        # An unfinished scan has covered only the first slots, so it is not representative.
        if sample.cursor == "0":
            node.memory = [WeightedRows(sample.rows, step_bytes=step_bytes, is_census=True)]

    async def _random_keys(self, node: SampledNode, port_count: int, *, step_bytes: int) -> NodeSample:
        """Examine the node's proportional part of `port_count` keys."""
        count = max(port_count * node.key_count // self._key_count, 1)
        return await node.sampler.sample(
            "RANDOM", count=count, step_bytes=step_bytes, deadline_s=self._deadline_s
        )

    def _step_bytes(self, examined_keys: int) -> int:
        """Return the step at which examining this many keys yields about `memory_rows` rows."""
        used_bytes = sum(node.used_bytes for node in self._primaries)
        # One large value among the random keys inflates their estimate far beyond the nodes' count.
        estimated_bytes = sum(sum(node.keys.amounts()) for node in self._primaries) or used_bytes
        mean_bytes = min(estimated_bytes, used_bytes or estimated_bytes) / self._key_count
        return max(round(mean_bytes * examined_keys / self._budget.memory_rows), 1)


def _with_largest(node: SampledNode, sample: WeightedRows) -> list[WeightedRows]:
    """Combine the node's largest keys with a random sample of its remaining keys."""
    largest = {(row.db, row.name) for row in node.largest.rows}
    return [node.largest, attrs.evolve(sample, rows=[row for row in sample.rows if row[:2] not in largest])]


async def _for_each(nodes: Sequence[SampledNode], step: Callable[[SampledNode], Awaitable[None]]) -> None:
    """Run `step` concurrently for the nodes that have not failed, and record new failures."""

    async def run(node: SampledNode) -> None:
        try:
            await step(node)
        except ProbeError as exc:
            node.problem = str(exc) or "the connection failed"

    async with trio.open_nursery() as tasks:
        for node in nodes:
            if not node.problem:
                tasks.start_soon(run, node)

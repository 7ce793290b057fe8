"""The cluster overview that `top` shows: the activity and health of each node. No I/O."""

from collections.abc import Mapping, Sequence
from typing import Any

import attrs

from pycluster.cluster.messages.findings import Finding
from pycluster.cluster.slots import SLOT_COUNT
from pycluster.cluster.view import Health
from pycluster.runtime.parsing.info import PARSE_ERRORS
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.supervisor.configuration.compression import format_ratio
from pycluster.supervisor.diagnostics.outage import Outage
from pycluster.supervisor.metrics.stats.proxy_rows import ProxyRow
from pycluster.supervisor.metrics.stats.rates import Rates, total_hit_share
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.report.report import unavailable_shards
from pycluster.supervisor.monitoring.report.table import Column, table_lines
from pycluster.supervisor.monitoring.sample import NodeState, Sample

OK, SILENT, DOWN, LOADING, SYNCING, TROUBLED = "ok", "silent", "down", "loading", "syncing", "trouble"
EVENTS_MAX = 6


@attrs.frozen(kw_only=True)
class NodeRow:
    """One node's row. Unknown values are None, as is `lag_bytes` for a primary.

    `maxmemory_bytes` is 0 without a limit, and `counted_bytes` is the memory that counts towards it.
    `evicted_keys` counts from the start of the node's process.
    `compressed_raw_bytes` and `compressed_stored_bytes` are the two sizes of the compressed values.
    """

    name: str
    role: str
    shard: str
    slots: int = 0
    plain_port: int = 0
    state: str = OK
    problem: str = ""
    rates: Rates | None = None
    memory_bytes: int | None = None
    clients: int | None = None
    lag_bytes: int | None = None
    maxmemory_bytes: int | None = None
    counted_bytes: int | None = None
    refuses_writes: bool = False
    """Whether the node is full, and so refuses writes with OOM."""
    maxmemory_policy: str = ""
    keys: int | None = None
    evicted_keys: int | None = None
    compressed_raw_bytes: int = 0
    compressed_stored_bytes: int = 0


def _format_slots(row: NodeRow) -> str:
    slots = f"port {row.plain_port}" if row.plain_port else str(row.slots)
    return slots if row.role == "primary" else ""


def _format_hits(row: NodeRow) -> str:
    return "-" if row.rates is None or row.rates.hit_share is None else f"{100 * row.rates.hit_share:.0f}%"


COLUMNS: tuple[Column[NodeRow], ...] = (
    Column("node", lambda row: f"  {row.name}" if row.role == "replica" else row.name),
    Column("role", lambda row: row.role, 7),
    Column("slots", _format_slots, 1),
    Column("ops/s", lambda row: format_number(row.rates.ops_per_s) if row.rates else "-"),
    Column("hits", _format_hits, 6),
    Column("memory", lambda row: format_number(row.memory_bytes, 1024), 4),
    Column("p50", lambda row: format_latency(row.rates.p50_us if row.rates else None), 5),
    Column("p99", lambda row: format_latency(row.rates.p99_us if row.rates else None), 2),
    Column("lag", lambda row: format_number(row.lag_bytes, 1024), 3),
    Column("state", lambda row: row.state),
)


PROXY_COLUMNS: tuple[Column[ProxyRow], ...] = (
    Column("proxy", lambda row: str(row.port)),
    Column("kind", lambda row: row.kind, 5),
    Column("data", lambda row: f"port {row.plain_port}" if row.plain_port else "cluster", 4),
    Column("requests/s", lambda row: format_number(row.requests_per_s)),
    Column("clients", lambda row: format_number(row.clients), 1),
    Column("retries", lambda row: format_number(row.retries), 3),
    Column("timeouts", lambda row: format_number(row.timeouts), 2),
    Column("state", lambda row: OK if row.is_serving else DOWN),
)


@attrs.frozen(kw_only=True)
class Overview:
    """All nodes, each primary followed by its replicas, the shards that cannot accept writes, and this host's
    proxy ports.
    """

    cluster_id: str
    rows: tuple[NodeRow, ...]
    waits: tuple[str, ...] = ()
    bus_answers: bool = True
    has_supervisor: bool = True
    replication_stalls: tuple[str, ...] = ()
    index_faults: tuple[str, ...] = ()
    proxies: tuple[ProxyRow, ...] = ()
    outage: str = ""
    """Why this host cannot serve: it has no lease, or it was removed. Empty otherwise."""
    findings: tuple[Finding, ...] = ()
    """The problems that `status` reports."""

    @property
    def state(self) -> str:
        """``ok``, ``degraded`` or ``down``."""
        serving = [row for row in self.rows if row.state in (OK, TROUBLED)]
        if self.outage or not serving:
            return "down"
        has_all_slots = sum(row.slots for row in serving if row.role == "primary") == SLOT_COUNT
        all_nodes_ok = all(row.state == OK for row in self.rows)
        is_healthy = (
            all_nodes_ok
            and has_all_slots
            and not (self.waits or self.replication_stalls or self.index_faults)
            and not any(each.degrades for each in self.findings)
            and self.bus_answers
            and self.has_supervisor
            and all(row.is_serving for row in self.proxies)
        )
        return "ok" if is_healthy else "degraded"

    @property
    def host_problems(self) -> list[str]:
        """The warnings to show if this host's bus or supervisor is unavailable."""
        problems = []
        if not self.bus_answers:
            problems.append(
                "this host's bus is not responding: node roles are unknown and failover is unavailable"
            )
        if not self.has_supervisor:
            problems.append(
                "no supervisor is running: processes that exit on this host are not restarted until the "
                "next `pycluster up`"
            )
        return problems

    def to_plain(self) -> dict[str, Any]:
        """Convert to JSON fields."""
        findings = [each.to_plain() for each in self.findings]
        return {"state": self.state, "clients": self.clients, **attrs.asdict(self), "findings": findings}

    @property
    def clients(self) -> int:
        """The connections of applications. The clients of a Redis port are counted by its primary."""
        proxied = sum(row.clients or 0 for row in self.proxies if row.kind != "Redis")
        return sum(row.clients or 0 for row in self.rows) + proxied

    @property
    def headline(self) -> str:
        """The summary line with cluster-wide totals."""
        rates = [row.rates for row in self.rows if row.rates is not None]
        hit_share = total_hit_share(rates)
        primaries = [row for row in self.rows if row.role == "primary"]
        memory = sum(row.memory_bytes or 0 for row in primaries)
        ratio = format_ratio(
            sum(row.compressed_raw_bytes for row in primaries),
            sum(row.compressed_stored_bytes for row in primaries),
        )
        parts = [
            f"cluster {self.cluster_id:.8} is {self.state}",
            f"{format_number(sum(each.ops_per_s for each in rates))} ops/s",
            *([] if hit_share is None else [f"{100 * hit_share:.0f}% hits"]),
            f"{format_number(memory, 1024)} memory",
            *([f"{ratio} compression"] if ratio else []),
            f"{self.clients} clients",
        ]
        return "  ".join(parts)

    def render_lines(self, events: Sequence[str], *, width: int, height: int) -> list[str]:
        """Render one screen. If not all nodes fit, unhealthy nodes come first, then the busiest."""
        problems = [f"{row.name} {row.problem}" for row in self.rows if row.state == TROUBLED]
        # The findings name the causes, but are seconds older than the rows.
        problems = [each.summary for each in self.findings] or [
            *self.waits,
            *self.replication_stalls,
            *self.index_faults,
            *problems,
        ]
        lines_max = max(height // 3, 1)
        footer = [*self.host_problems, *problems][:lines_max]
        footer += events[max(len(events) - min(EVENTS_MAX, lines_max - len(footer)), 0) :]
        footer += [self.outage] if self.outage else []
        footer = ["", *footer] if footer else []
        if self.proxies:
            footer = ["", *table_lines(self.proxies, PROXY_COLUMNS, width=width), *footer]
        rows_max = max(height - len(footer) - 3, 1)
        rows = self.rows
        if len(rows) > rows_max:
            rows = tuple(sorted(rows, key=_display_priority)[: rows_max - 1])
            footer.insert(0, f"and {len(self.rows) - len(rows)} more")
        lines = [self.headline, "", *table_lines(rows, COLUMNS, width=width), *footer]
        escaped = map(escape_line, lines[:height])
        return [line if len(line) <= width else f"{line[: width - 1]}…" for line in escaped]


def build_overview(before: Mapping[str, NodeInfo], sample: Sample[NodeInfo], seconds: float) -> Overview:
    """Build the overview from two samples taken `seconds` apart. `before` is the earlier sample, by
    node id.
    """
    rows = [_build_node_row(each, before.get(each.plan.node_id), seconds, sample) for each in sample.nodes]
    rows.sort(key=lambda row: (row.shard, row.role != "primary", row.name))
    # Order the shards by the names of their primaries, which users recognize.
    first = {row.shard: row.name for row in reversed(rows)}
    rows.sort(key=lambda row: first[row.shard])
    return Overview(
        cluster_id=sample.config.cluster_id,
        rows=tuple(rows),
        waits=tuple(map(str, unavailable_shards(sample.bus))),
        bus_answers=sample.bus is not None,
        has_supervisor=sample.has_supervisor,
        replication_stalls=tuple(map(str, sample.bus.stalls if sample.bus else ())),
        index_faults=tuple(
            str(each) for each in (sample.bus.backfills if sample.bus else ()) if each.is_fault
        ),
    )


def with_outage(overview: Overview, sample: Sample[NodeInfo], outage: Outage) -> Overview:
    """Return the overview of a host that cannot serve. Other hosts' nodes were queried directly."""
    local = {sample.names.get(plan.node_id) for plan in sample.config.active_nodes}
    rows = (
        attrs.evolve(row, state=outage.node_state) if row.name in local and row.state == OK else row
        for row in overview.rows
    )
    return attrs.evolve(overview, rows=tuple(rows), outage=outage.reason)


def _build_node_row(
    answer: NodeState[NodeInfo], before: NodeInfo | None, seconds: float, sample: Sample[NodeInfo]
) -> NodeRow:
    plan, stats, record = answer.plan, answer.reply, sample.records.get(answer.plan.node_id)
    role = record.role.value if record else stats.role if stats else "-"
    row = NodeRow(
        name=sample.names[plan.node_id],
        role=role,
        shard=sample.shard_of(plan),
        slots=record.slot_count if record else 0,
        plain_port=plan.plain_port,
    )
    if stats is None:
        is_down = record is None or record.health is Health.FAIL
        return attrs.evolve(row, state=DOWN if is_down else SILENT, problem=answer.problem)
    primary = sample.primaries.get(row.shard) if role == "replica" else None
    primary_stats = sample.replies.get(primary.node_id) if primary else None
    state = LOADING if stats.is_loading else OK if stats.link in (None, "up") else SYNCING
    try:
        found = stats.problems
        problems = [found.disk, found.memory, found.min_replicas, found.link]
        is_full = bool(found.memory) and not found.is_coordination_full
    except PARSE_ERRORS as exc:
        problems, is_full = [f"reports a malformed INFO field: {exc!r:.200}"], False
    problem = " and ".join(filter(None, problems))
    return attrs.evolve(
        row,
        state=TROUBLED if problem and state == OK else state,
        problem=problem,
        rates=Rates.between(before, stats, seconds),
        memory_bytes=stats.number("used_memory"),
        clients=stats.number("application_clients"),
        lag_bytes=stats.lag_behind(primary_stats) if primary_stats else None,
        maxmemory_bytes=stats.number("maxmemory"),
        counted_bytes=stats.counted_bytes,
        refuses_writes=is_full,
        maxmemory_policy=stats.info.get("maxmemory_policy", ""),
        keys=stats.keys_count,
        evicted_keys=stats.number("evicted_keys"),
        compressed_raw_bytes=stats.number("value_compression_raw_bytes"),
        compressed_stored_bytes=stats.number("value_compression_stored_bytes"),
    )


def _display_priority(row: NodeRow) -> tuple[bool, float]:
    return row.state == OK, -(row.rates.ops_per_s if row.rates else 0)


def format_number(number: float | None, step: int = 1_000) -> str:
    """Format a number in at most five characters, such as `12.3k`. Pass `step=1024` for bytes."""
    if number is None:
        return "-"
    units = iter("kMGTPEZY" if step == 1_000 else "KMGTPEZY")
    unit = ""
    while number >= step:
        number, unit = number / step, next(units)
    return f"{number:.1f}{unit}" if unit and number < 100 else f"{number:.0f}{unit}"


def format_latency(us: float | None) -> str:
    """Format microseconds in a suitable unit."""
    if us is None:
        return "-"
    for unit, factor in (("us", 1), ("ms", 1_000)):
        if us < 1_000 * factor:
            return f"{us / factor:.1f}{unit}" if us < 10 * factor else f"{us / factor:.0f}{unit}"
    return f"{us / 1e6:.1f}s"

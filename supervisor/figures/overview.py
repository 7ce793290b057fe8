"""The cluster overview that `top` shows: the activity and health of each node. No I/O."""

from collections.abc import Mapping, Sequence
from typing import Any

import attrs

from pycluster.cluster.messages.local import BusStatus
from pycluster.cluster.slots import SLOT_COUNT
from pycluster.cluster.view import Health, NodeRecord
from pycluster.runtime.escaping import escape_line
from pycluster.runtime.info import PARSE_ERRORS
from pycluster.supervisor.figures.gathering import Gathered, NodeAnswer
from pycluster.supervisor.figures.node_figures import NodeStats
from pycluster.supervisor.figures.rates import Rates
from pycluster.supervisor.report.node_problems import disk_problem, link_problem, memory_problem
from pycluster.supervisor.report.report import WaitReport
from pycluster.supervisor.report.table import format_row

OK, SILENT, DOWN, LOADING, SYNCING, TROUBLED = "ok", "silent", "down", "loading", "syncing", "trouble"
EVENTS_MAX = 6
COLUMNS = ("node", "role", "slots", "ops/s", "hits", "memory", "p50", "p99", "lag", "state")
DISPENSABLE = ("role", "hits", "p50", "memory", "lag", "p99", "slots")
"""The order in which columns are dropped on narrow terminals."""


@attrs.frozen(kw_only=True)
class NodeRow:
    """One node's row. Unknown values are None, as is `lag_bytes` for a primary.

    `maxmemory_bytes` is 0 without a limit. `evicted_keys` counts from the start of the node's process.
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
    maxmemory_policy: str = ""
    keys: int | None = None
    evicted_keys: int | None = None

    @property
    def cells(self) -> tuple[str, ...]:
        """The formatted value for each of `COLUMNS`."""
        is_primary, rates = self.role == "primary", self.rates
        slots = f"port {self.plain_port}" if self.plain_port else str(self.slots)
        return (
            f"  {self.name}" if self.role == "replica" else self.name,
            self.role,
            slots if is_primary else "",
            "-" if rates is None else short(rates.ops_per_s),
            "-" if rates is None or rates.hit_share is None else f"{100 * rates.hit_share:.0f}%",
            "-" if self.memory_bytes is None else short(self.memory_bytes, 1024),
            "-" if rates is None else short_time(rates.p50_us),
            "-" if rates is None else short_time(rates.p99_us),
            "-" if self.lag_bytes is None else short(self.lag_bytes, 1024),
            self.state,
        )


@attrs.frozen(kw_only=True)
class Overview:
    """All nodes, each primary followed by its replicas, and the shards that cannot accept writes."""

    cluster_id: str
    rows: tuple[NodeRow, ...]
    waits: tuple[str, ...] = ()
    bus_answers: bool = True
    replication_stalls: tuple[str, ...] = ()

    @property
    def state(self) -> str:
        """``ok``, ``degraded`` or ``down``."""
        serving = [row for row in self.rows if row.state in (OK, TROUBLED)]
        if not serving:
            return "down"
        has_all_slots = sum(row.slots for row in serving if row.role == "primary") == SLOT_COUNT
        are_well = all(row.state == OK for row in self.rows)
        is_well = (
            are_well and has_all_slots and not (self.waits or self.replication_stalls) and self.bus_answers
        )
        return "ok" if is_well else "degraded"

    def to_plain(self) -> dict[str, Any]:
        """Convert to JSON fields."""
        return {"state": self.state, **attrs.asdict(self)}

    @property
    def headline(self) -> str:
        """The summary line with cluster-wide totals."""
        # Count only primaries, as replicas re-execute the same commands.
        rates = [row.rates for row in self.rows if row.rates is not None and row.role == "primary"]
        reads = sum(each.reads_per_s for each in rates)
        hits = sum(each.reads_per_s * (each.hit_share or 0) for each in rates)
        memory = sum(row.memory_bytes or 0 for row in self.rows if row.role == "primary")
        parts = [
            f"cluster {self.cluster_id:.8} is {self.state}",
            f"{short(sum(each.ops_per_s for each in rates))} ops/s",
            *([f"{100 * hits / reads:.0f}% hits"] if reads else []),
            f"{short(memory, 1024)} memory",
            f"{sum(row.clients or 0 for row in self.rows)} clients",
        ]
        return "  ".join(parts)

    def lines(self, events: Sequence[str], *, width: int, height: int) -> list[str]:
        """Render one screen. If not all nodes fit, unhealthy nodes come first, then the busiest."""
        problems = [f"{row.name} {row.problem}" for row in self.rows if row.state == TROUBLED]
        below = [*self.waits, *self.replication_stalls, *problems, *events[-EVENTS_MAX:]]
        below = ["", *below[-max(height // 3, 1) :]] if below else []
        room = max(height - len(below) - 3, 1)
        rows = self.rows
        more = ""
        if len(rows) > room:
            rows = tuple(sorted(rows, key=_importance)[: room - 1])
            more = f"and {len(self.rows) - len(rows)} more"
        lines = [self.headline, "", *_table(rows, width=width), *([more] if more else []), *below]
        escaped = map(escape_line, lines[:height])
        return [line if len(line) <= width else f"{line[: width - 1]}…" for line in escaped]


def overview(before: Mapping[str, NodeStats], now: Gathered[NodeStats], seconds: float) -> Overview:
    """Build the overview from two samples taken `seconds` apart. `before` is the earlier one, by node id."""
    records = _records(now.bus)
    hosts = {answer.host for answer in now.answers}
    rows = [
        _row(answer, records, before.get(answer.plan.node_id), seconds, now, has_hosts=len(hosts) > 1)
        for answer in now.answers
    ]
    rows.sort(key=lambda row: (row.shard, row.role != "primary", row.name))
    # Order the shards by the names of their primaries, which users recognize.
    first = {row.shard: row.name for row in reversed(rows)}
    rows.sort(key=lambda row: first[row.shard])
    return Overview(
        cluster_id=now.config.cluster_id,
        rows=tuple(rows),
        waits=tuple(
            str(WaitReport(slots=slots, waits_for=each.waits_for, plain_port=each.plain_port))
            for each in (now.bus.waits if now.bus else ())
            if (slots := " ".join(map(str, each.slots))) or each.plain_port
        ),
        bus_answers=now.bus is not None,
        replication_stalls=tuple(map(str, now.bus.stalls if now.bus else ())),
    )


def _table(rows: Sequence[NodeRow], *, width: int) -> list[str]:
    """Format the header and rows, with as many columns as fit."""
    columns = dict(zip(COLUMNS, zip(COLUMNS, *(row.cells for row in rows), strict=True), strict=True))
    widths = {title: max(map(len, cells)) for title, cells in columns.items()}
    for title in DISPENSABLE:
        if sum(widths.values()) + 2 * (len(widths) - 1) > width:
            del widths[title], columns[title]
    return [format_row(cells, [*widths.values()]) for cells in zip(*columns.values(), strict=True)]


def _row(
    answer: NodeAnswer[NodeStats],
    records: Mapping[str, NodeRecord],
    before: NodeStats | None,
    seconds: float,
    now: Gathered[NodeStats],
    *,
    has_hosts: bool,
) -> NodeRow:
    plan, stats, record = answer.plan, answer.figures, records.get(answer.plan.node_id)
    role = record.role.value if record else _role_of(stats)
    row = NodeRow(
        name=f"{answer.host}:{plan.port}" if has_hosts else plan.name,
        role=role,
        shard=record.shard_id if record else plan.replica_of or plan.node_id,
        slots=record.slot_count if record else 0,
        plain_port=plan.plain_port,
    )
    if stats is None:
        is_down = record is None or record.health is Health.FAIL
        return attrs.evolve(row, state=DOWN if is_down else SILENT, problem=answer.problem)
    lag_bytes = None
    if role == "replica":
        leader = _leader_of(record, records, now)
        ours = stats.number("slave_repl_offset")
        lag_bytes = int(max(leader.number("master_repl_offset") - ours, 0)) if leader else None
    state = OK
    if stats.info.get("loading") == "1":
        state = LOADING
    elif stats.info.get("master_link_status", "up") != "up":
        state = SYNCING
    try:
        problems = [look(stats.info) for look in (disk_problem, memory_problem, link_problem)]
    except PARSE_ERRORS as exc:
        problems = [f"reports a malformed INFO field: {exc!r:.200}"]
    problem = " and ".join(filter(None, problems))
    return attrs.evolve(
        row,
        state=TROUBLED if problem and state == OK else state,
        problem=problem,
        rates=Rates.between(before, stats, seconds),
        memory_bytes=int(stats.number("used_memory")),
        clients=int(stats.number("connected_clients")),
        lag_bytes=lag_bytes,
        maxmemory_bytes=int(stats.number("maxmemory")),
        maxmemory_policy=stats.info.get("maxmemory_policy", ""),
        keys=stats.keys_count,
        evicted_keys=int(stats.number("evicted_keys")),
    )


def _records(bus: BusStatus | None) -> dict[str, NodeRecord]:
    return {each.record.node_id: each.record for each in bus.nodes} if bus else {}


def _role_of(stats: NodeStats | None) -> str:
    if stats is None:
        return "-"
    return "replica" if stats.info.get("role") == "slave" else "primary"


def _leader_of(
    record: NodeRecord | None, records: Mapping[str, NodeRecord], now: Gathered[NodeStats]
) -> NodeStats | None:
    """Return the statistics of a replica's primary."""
    if record is None:
        return None
    return next(
        (
            answer.figures
            for answer in now.answers
            if (other := records.get(answer.plan.node_id)) is not None
            and other.shard_id == record.shard_id
            and other.role.value == "primary"
        ),
        None,
    )


def _importance(row: NodeRow) -> tuple[bool, float]:
    return row.state == OK, -(row.rates.ops_per_s if row.rates else 0)


def short(number: float, step: int = 1_000) -> str:
    """Format a number in at most five characters, such as `12.3k`. Pass `step=1024` for bytes."""
    units = iter("kMGTPEZY" if step == 1_000 else "KMGTPEZY")
    unit = ""
    while number >= step:
        number, unit = number / step, next(units)
    return f"{number:.1f}{unit}" if unit and number < 100 else f"{number:.0f}{unit}"


def short_time(us: float | None) -> str:
    """Format microseconds in a suitable unit."""
    if us is None:
        return "-"
    for unit, factor in (("us", 1), ("ms", 1_000)):
        if us < 1_000 * factor:
            return f"{us / factor:.1f}{unit}" if us < 10 * factor else f"{us / factor:.0f}{unit}"
    return f"{us / 1e6:.1f}s"

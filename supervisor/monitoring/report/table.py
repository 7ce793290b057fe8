"""Formats nodes as the rows of a table, for `up`, `status` and `top`."""

import shutil
import sys
from collections.abc import Callable, Sequence

import attrs

from pycluster.runtime import clock
from pycluster.supervisor.configuration.compression import format_ratio
from pycluster.supervisor.monitoring.report.report import NodeReport

# Slot ranges that are longer than this are shown as a count.
SLOT_TEXT_LENGTH_MAX = 24


@attrs.frozen
class Column[Row]:
    """A column's title and cell formatter.

    If the table is too wide, columns with a `drop_priority` above 0 are dropped, highest first.
    """

    title: str
    cell: Callable[[Row], str]
    drop_priority: int = 0


def _format_role(node: NodeReport) -> str:
    if node.role == "replica" and node.primary:
        return f"replica of {node.primary if ':' in node.primary else node.primary[:8]}"
    return node.role or "-"


def _format_slots(node: NodeReport) -> str:
    text = node.slot_text or "-"
    if len(text) <= SLOT_TEXT_LENGTH_MAX:
        return text
    return f"{node.slot_count} in {len(node.slots)} ranges"


def _format_lag(node: NodeReport) -> str:
    if node.lag_bytes is None:
        return "-"
    return f"{node.lag_bytes} B" if node.lag_bytes < 10_000 else f"{node.lag_bytes / 1_000:.0f} kB"


def _format_cpu(node: NodeReport) -> str:
    return "-" if node.cpu_percent is None else f"{node.cpu_percent:.1f} %"


def _format_memory(node: NodeReport) -> str:
    return "-" if node.memory_bytes is None else f"{node.memory_bytes / 2**20:.1f} MiB"


def _format_maxmemory(node: NodeReport) -> str:
    if not node.maxmemory_bytes:
        return "-"
    size = node.maxmemory_bytes / 2**20
    limit = f"{size:.0f} MiB" if size < 10_000 else f"{size / 1_024:.1f} GiB"
    return f"{100 * node.used_bytes / node.maxmemory_bytes:.0f} % of {limit}"


def _format_uptime(node: NodeReport) -> str:
    return "-" if node.uptime_s is None else _format_duration(node.uptime_s)


def _format_primary_since(node: NodeReport) -> str:
    if node.leads_since_unix_ms is None:
        return "-"
    ago_s = max(clock.unix_ms() - node.leads_since_unix_ms, 0) / 1_000
    return f"{_format_duration(ago_s)} ({node.leads_because})"


def _format_duration(seconds: float) -> str:
    minutes, seconds = divmod(int(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    if days:
        return f"{days}d {hours}h"
    if hours:
        return f"{hours}h {minutes}m"
    return f"{minutes}m {seconds}s" if minutes else f"{seconds}s"


type NodeColumns = tuple[Column[NodeReport], ...]
COLUMNS: NodeColumns = (
    Column("port", lambda node: node.name),
    Column("role", _format_role),
    Column("slots", _format_slots, 1),
    Column("pid", lambda node: "-" if node.pid is None else str(node.pid), 6),
    Column("state", lambda node: node.state),
)
REPLICATION_COLUMNS: NodeColumns = (
    Column("link", lambda node: node.link or "-", 2),
    Column("lag", _format_lag, 3),
)
LIMIT_COLUMNS: NodeColumns = (
    Column("maxmemory", _format_maxmemory, 4),
    Column("policy", lambda node: node.maxmemory_policy or "-", 6),
)
COMPRESSION_COLUMNS: NodeColumns = (
    Column(
        "compression",
        lambda node: format_ratio(node.compressed_raw_bytes, node.compressed_stored_bytes) or "-",
        6,
    ),
)
FAILOVER_COLUMNS: NodeColumns = (Column("primary since", _format_primary_since, 3),)
USAGE_COLUMNS: NodeColumns = (
    Column("cpu", _format_cpu, 7),
    Column("memory", _format_memory, 4),
    Column("restarts", lambda node: str(node.restarts), 5),
    Column("uptime", _format_uptime, 8),
)
# The initial widths of `COLUMNS`, before roles and slots are known: the widest values of a new cluster.
INITIAL_WIDTHS = (5, 16, 11, 7, 8)


def table_lines[Row](nodes: Sequence[Row], columns: Sequence[Column[Row]], *, width: int | None) -> list[str]:
    """Format the header and rows as aligned lines, with the columns that `fit_columns` selects."""
    chosen = fit_columns(columns, nodes, width=width)
    rows = [
        [column.title for column in chosen],
        *([column.cell(node) for column in chosen] for node in nodes),
    ]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [format_row(row, widths) for row in rows]


def fit_columns[Row](
    columns: Sequence[Column[Row]], nodes: Sequence[Row], *, width: int | None
) -> tuple[Column[Row], ...]:
    """Select the columns that fit in `width` characters, always keeping the mandatory ones. None
    selects all.
    """
    widths = {
        column: max(map(len, (column.title, *(column.cell(node) for node in nodes)))) for column in columns
    }
    for column in sorted(columns, key=lambda column: -column.drop_priority):
        if width is None or sum(widths.values()) + 2 * (len(widths) - 1) <= width or not column.drop_priority:
            break
        del widths[column]
    return tuple(widths)


def format_row(cells: Sequence[str], widths: Sequence[int]) -> str:
    """Format cells as one aligned line."""
    return "  ".join(cell.ljust(width) for cell, width in zip(cells, widths, strict=True)).rstrip()


def terminal_width() -> int | None:
    """Return the width of standard output in characters, or None if it is not a terminal."""
    return shutil.get_terminal_size().columns if sys.stdout.isatty() else None

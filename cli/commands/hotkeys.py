"""`pycluster hotkeys`: lists the most frequently used keys or the largest keys."""

import json
from collections.abc import Callable, Sequence
from contextlib import aclosing
from pathlib import Path
from typing import TYPE_CHECKING

import click
lazy import trio
lazy from rich.cells import cell_len

from pycluster.cli.options.common import directory_option
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.supervisor.directory.opening import open_running_cluster
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.report.key_names import format_key
lazy from pycluster.supervisor.metrics.stats.hot_keys import hot_keys_query, merge_hot_keys
lazy from pycluster.supervisor.metrics.stats.overview import format_number
lazy from pycluster.supervisor.monitoring.collector import Collector
lazy from pycluster.supervisor.monitoring.report.table import terminal_width

if TYPE_CHECKING:
    from pycluster.supervisor.metrics.stats.hot_keys import ClusterKey
    from pycluster.supervisor.monitoring.sample import Sample

NODE_TIMEOUT_S = 2.0
COUNT_DEFAULT = 10
COUNT_MAX = 100
KEY_WIDTH_MIN = 16
KEY_WIDTH_PADDED_MAX = 60
"""Maximum padding of the key column when names are not truncated, so that one long key does not widen every
row.
"""
COLUMN_TITLES = ("key", "reads/s", "writes/s", "size", "slot", "owner")


@click.command()
@directory_option
@click.option("--big", is_flag=True, help="Show the largest keys instead.")
@click.option(
    "-n",
    "--count",
    type=click.IntRange(1, COUNT_MAX),
    default=COUNT_DEFAULT,
    show_default=True,
    help="Number of keys to show.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
def hotkeys(*, path: Path, big: bool, count: int, as_json: bool) -> None:
    """Show the most frequently used keys, or the largest keys.

    Covers all nodes of all hosts. Nodes sample requests continuously. A key is listed once it receives a
    significant share of the requests, and drops out within 30 seconds after that traffic stops.

    \b
    Examples:
      pycluster hotkeys
      pycluster hotkeys --big --count 20
    """
    directory, _config = open_running_cluster(path, as_client=True)
    query = hot_keys_query(["MEMORY"] if big else ["READS", "WRITES"], count)
    collector = Collector(directory, query, timeout_s=NODE_TIMEOUT_S, include_remote=True)
    sample = trio.run(_collect_once, collector)
    errors = [f"{answer.plan.name}: {answer.problem}" for answer in sample.nodes if answer.reply is None]
    if len(errors) == len(sample.nodes):
        raise SupervisorError(f"no node reported its hot keys: {', '.join(errors[:1])}")
    keys = merge_hot_keys(sample, sample.replies, by_size=big)[:count]
    if as_json:
        for each in keys:
            click.echo(json.dumps(each.to_plain()))
    elif keys:
        click.echo("\n".join(format_table(keys, width=terminal_width())))
    else:
        click.echo("no keys found" if big else "no hot keys: no key is accessed often enough to be listed")
    for line in errors:
        click.echo(escape_line(line), err=True)


async def _collect_once[R](collector: Collector[R]) -> Sample[R]:
    async with aclosing(collector):
        return await collector.collect()


def format_table(keys: Sequence[ClusterKey], *, width: int | None) -> list[str]:
    """Format the keys as a table, truncating names to fit `width` if it is given."""
    rows = [
        (
            each.key.name,
            format_number(each.key.reads_per_s),
            format_number(each.key.writes_per_s),
            format_number(each.key.size_bytes, 1024) if each.key.size_bytes else "-",
            _format_key_location(each),
            each.owner,
        )
        for each in keys
    ]
    return [line.rstrip() for line in format_key_table([COLUMN_TITLES, *rows], str.ljust, width=width)]


def format_key_table(
    rows: Sequence[Sequence[str]], justify: Callable[[str, int], str], *, width: int | None
) -> list[str]:
    """Align rows that start with a key or a pattern, which is truncated to fit `width` if that is given."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)][1:]
    key_width_max = None if width is None else max(width - sum(widths) - 2 * len(widths), KEY_WIDTH_MIN)
    keys = [format_key(row[0], width=key_width_max) for row in rows]
    key_width = min(max(map(cell_len, keys)), key_width_max or KEY_WIDTH_PADDED_MAX)
    return [
        "  ".join([key + " " * (key_width - cell_len(key)), *map(justify, row[1:], widths, strict=False)])
        for key, row in zip(keys, rows, strict=True)
    ]


def _format_key_location(each: ClusterKey) -> str:
    """Format a key's slot, or its plain port and database."""
    if not each.plain_port:
        return str(each.key.slot)
    return f"port {each.plain_port}" + (f", db {each.key.db}" if each.key.db else "")

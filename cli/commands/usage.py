"""`pycluster usage`: estimates the keys, memory, reads and evictions of each key pattern."""

import json
from pathlib import Path
from typing import TYPE_CHECKING

import click
lazy import trio

from pycluster.cli.commands.hotkeys import format_key_table
from pycluster.cli.options.common import directory_option
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.supervisor.directory.opening import open_running_cluster
lazy from pycluster.cluster.messages.local import BusStatus, BusStatusRequest
lazy from pycluster.runtime.secret_settings import client_password
lazy from pycluster.supervisor.metrics.credentials import Credentials
lazy from pycluster.supervisor.metrics.stats.overview import format_number
lazy from pycluster.supervisor.metrics.usage.port_sampler import Budget
lazy from pycluster.supervisor.metrics.usage.report import collect_usage
lazy from pycluster.supervisor.monitoring.collector import BUS_TIMEOUT_S
lazy from pycluster.supervisor.monitoring.connections.bus_watchdog import try_query_bus
lazy from pycluster.supervisor.monitoring.report.table import terminal_width
lazy from pycluster.supervisor.wording import join_truncated

if TYPE_CHECKING:
    from pycluster.supervisor.metrics.usage.estimates import PatternUsage
    from pycluster.supervisor.metrics.usage.report import PortUsage

STATUS_INCOMPLETE = 1
COUNT_DEFAULT = 15
COUNT_MAX = 100
TIME_S_DEFAULT = 1.0
TIME_S_MAX = 600.0
COLUMN_TITLES = ("pattern", "keys", "%", "memory", "%", "no TTL", "reads/s", "hits", "evictions/s", "db")


@click.command()
@directory_option
@click.option(
    "-n",
    "--count",
    type=click.IntRange(1, COUNT_MAX),
    default=COUNT_DEFAULT,
    show_default=True,
    help="Number of patterns to show per port.",
)
@click.option(
    "--user",
    metavar="NAME",
    help="Include only the keys that this user may read. The password is taken from $REDISCLI_AUTH.",
)
@click.option(
    "--time",
    "time_s",
    type=click.FloatRange(0, TIME_S_MAX),
    metavar="SECONDS",
    default=TIME_S_DEFAULT,
    show_default=True,
    help="Maximum time to spend sampling.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per port and line.")
def usage(*, path: Path, count: int, user: str | None, time_s: float, as_json: bool) -> None:
    """Show the keys, memory and hit rate of each key pattern.

    Finds patterns such as `session:*` automatically, on all hosts. All figures are estimates from samples,
    and rates cover up to the last 30 seconds. Exits with status 1 if a node could not be sampled.

    \b
    Examples:
      pycluster usage
      pycluster usage --count 30 --json
    """
    directory, config = open_running_cluster(path, as_client=True)
    credentials = None if user is None else Credentials(user, client_password(None) or "")
    request = BusStatusRequest(with_nodes=True)
    bus = try_query_bus(directory.bus_socket, request, BusStatus, timeout_s=BUS_TIMEOUT_S)
    ports = trio.run(
        lambda: collect_usage(config, bus, credentials, count=count, budget=Budget(time_s=time_s))
    )
    if as_json:
        for port in ports:
            click.echo(json.dumps(port.to_plain()))
    else:
        click.echo("\n\n".join("\n".join(format_port(port, width=terminal_width())) for port in ports))
    if any(port.problems for port in ports):
        raise click.exceptions.Exit(STATUS_INCOMPLETE)


def format_port(port: PortUsage, *, width: int | None) -> list[str]:
    """Format a port's heading, caveats and table, truncating patterns to fit `width` if it is given."""
    lines = [f"{port.name} (estimates)", *map(escape_line, port.notes)]
    if not port.patterns:
        return lines if port.problems else [*lines, "no keys"]
    has_databases = port.total.databases != (0,)
    rows = [COLUMN_TITLES, *((each.pattern, *_format_cells(each)) for each in port.patterns)]
    rows.append(("partial total" if port.problems else "total", *_format_cells(port.total)))
    rows = rows if has_databases else [row[:-1] for row in rows]
    return lines + format_key_table(rows, str.rjust, width=width)


def _format_cells(each: PatternUsage) -> tuple[str, ...]:
    def format_rate(per_s: float) -> str:
        return "<1" if 0 < per_s < 1 else format_number(per_s)

    return (
        format_number(each.keys),
        _format_share(each.keys_share),
        format_number(each.memory_bytes, 1024),
        _format_share(each.memory_share),
        _format_share(each.no_ttl_share),
        format_rate(each.reads_per_s),
        _format_share(each.hit_share),
        format_rate(each.evictions_per_s),
        join_truncated([str(db) for db in each.databases]),
    )


def _format_share(share: float | None) -> str:
    return "-" if share is None else f"{share:.0%}"

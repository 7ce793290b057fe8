"""`pycluster logs`: prints the logs of a cluster's processes."""

import heapq
import re
import select
import sys
from collections.abc import Iterator, Mapping, Sequence
from operator import itemgetter
from pathlib import Path

import click

from pycluster.cli.completion import complete_log
from pycluster.cli.options.common import directory_option
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.tail import Tail
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError

LINES_DEFAULT = 20
# Polling interval for new lines with `--follow`.
FOLLOW_INTERVAL_MS = 200
# Matches the leading timestamp in both log formats. Timestamps are fixed-width UTC, so they sort as text.
_TIMESTAMP_PATTERN = re.compile(r'(?:\{"time": ")?(\d{4}-\d\d-\d\dT[\d:.]+Z)')
_PROCESS_NAME_PATTERN = re.compile(r"^(\S+ [A-Z]+ )(?:node:\d+|bus|supervisor|proxy|follow) ")


@click.command()
@click.argument("node", required=False, shell_complete=complete_log)
@directory_option
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines until Ctrl-C.")
@click.option(
    "-n",
    "--lines",
    type=click.IntRange(0),
    default=LINES_DEFAULT,
    show_default=True,
    help="Number of trailing lines to show from each log.",
)
def logs(*, node: str | None, path: Path, follow: bool, lines: int) -> None:
    """Show the logs of one process or of all processes.

    NODE is a port, a node id, `bus`, `proxy`, `follower` or `supervisor`. A Redis port selects the proxy and
    that port's nodes. Without NODE, all logs of this host are merged by time.

    \b
    Examples:
      pycluster logs --follow
      pycluster logs 7001 --lines 100
    """
    directory, config = open_cluster(path)
    if config.is_witness:
        raise InputError("a witness has no log files; it logs to standard error")
    tails = [Tail(name, file) for name, file in log_files(directory, config, node)]
    width = max(len(tail.name) for tail in tails) if len(tails) > 1 else 0
    _print_lines({tail.name: tail.last_lines(lines) for tail in tails}, width)
    reader = select.poll()
    reader.register(sys.stdout, 0)
    # Wait for stdout to close or for the interval to pass. Not every file system reports file growth, so
    # poll.
    while follow and not reader.poll(FOLLOW_INTERVAL_MS):
        _print_lines({tail.name: tail.new_lines() for tail in tails}, width)


def log_files(directory: ClusterDirectory, config: ClusterConfig, name: str | None) -> list[tuple[str, Path]]:
    """Return the names and log files of a process, a port or the host. Raise `InputError` if unknown."""
    host_logs = [("supervisor", directory.supervisor_log), ("bus", directory.bus_log)]
    if config.metrics_port or config.console_port:
        host_logs.append(("metrics", directory.metrics_log))
    if config.proxy_ports:
        host_logs.append(("proxy", directory.proxy_log))
    if directory.follower_log.exists():
        host_logs.append(("follower", directory.follower_log))
    if name is None:
        return [*host_logs, *((plan.name, directory.node_log(plan)) for plan in config.nodes)]
    for host_name, file in host_logs:
        if name == host_name:
            return [(name, file)]
    is_proxied = any(str(each.number) == name for each in config.proxy_ports)
    port_logs = [("proxy", directory.proxy_log)] if is_proxied else []
    port_logs += [(plan.name, directory.node_log(plan)) for plan in config.nodes_of_port(name)]
    if port_logs:
        return port_logs
    try:
        plan = config.find_node(name)
    except InputError as exc:
        raise InputError(f"{exc}; `bus` and `supervisor` also have logs") from exc
    return [(plan.name, directory.node_log(plan))]


def merge_by_time(lines_by_log: Mapping[str, Sequence[str]]) -> Iterator[tuple[str, str]]:
    """Merge several logs by timestamp. A line without a timestamp, as in a traceback, stays with the
    preceding line.

    Args:
        lines_by_log: The lines of each log, by log name.

    Returns:
        Pairs of log name and line.
    """
    timed = (_with_timestamps(name, lines) for name, lines in lines_by_log.items())
    # Sort by timestamp only, so that simultaneous lines keep their order within a log.
    for _time, name, line in heapq.merge(*timed, key=itemgetter(0)):
        yield name, line


def _with_timestamps(name: str, lines: Sequence[str]) -> Iterator[tuple[str, str, str]]:
    time = ""
    for line in lines:
        if found := _TIMESTAMP_PATTERN.match(line):
            time = found[1]
        yield time, name, line


def _print_lines(lines_by_log: Mapping[str, Sequence[str]], width: int) -> None:
    for name, line in merge_by_time(lines_by_log):
        # The first column names the process.
        click.echo(
            escape_line(f"{name:{width}} | " + _PROCESS_NAME_PATTERN.sub(r"\1", line) if width else line)
        )
    sys.stdout.flush()

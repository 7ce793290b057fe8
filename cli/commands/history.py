"""`pycluster history`: lists failovers with their causes and timings."""

import json
import sys
from collections.abc import Container
from pathlib import Path

import attrs
import click
import trio

from pycluster.cli.commands.until_signal import run_until_signal
from pycluster.cli.options.common import directory_option
from pycluster.cluster.history.record import FailoverRecord
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.shared_state.history import HISTORY_BYTES_MAX
from pycluster.shared_state.history_text import describe_failover
from pycluster.supervisor.diagnostics.event_watcher import EventWatcher
from pycluster.supervisor.diagnostics.events import ClusterEvent
from pycluster.supervisor.diagnostics.history import collect_history, format_time
from pycluster.supervisor.diagnostics.history_gaps import collect_gaps
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.duties.backup_schedule import Schedule

FOLLOW_INTERVAL_S = 0.2


@click.command()
@directory_option
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
@click.option("-f", "--follow", is_flag=True, help="Keep printing cluster events until Ctrl-C.")
def history(*, path: Path, as_json: bool, follow: bool) -> None:
    """Show past failovers with their cause, data loss and waits.

    Lists every change of a shard's primary, and failed scheduled backups. With --json, failed backups appear
    only with --follow.

    --follow also reports slot migrations, nodes that join, leave or restart, changes of the voting hosts, and
    unreachable hosts.

    \b
    Examples:
      pycluster history
      pycluster history --follow --json
    """
    directory, _config = open_cluster(path)
    if follow:
        watcher = EventWatcher(directory)
        # The first poll sets the baseline; later polls return only new events.
        trio.run(watcher.poll)
    records = collect_history(directory, bytes_max=HISTORY_BYTES_MAX, waits_for_pending=True)
    if as_json:
        for each in records.failovers:
            click.echo(json.dumps(attrs.asdict(each), ensure_ascii=False))
    else:
        failovers = [each for each in records.failovers if not is_new_spare(each)]
        lines = [(each.unix_ms, format_failover(each)) for each in failovers]
        lines += [(each.unix_ms, str(each)) for each in Schedule.load(directory.path).failures]
        for _unix_ms, line in sorted(lines):
            click.echo(escape_line(line))
        if not failovers and not follow:
            click.echo("no failovers recorded")
    for line in collect_gaps(directory, with_doubts=True):
        click.echo(escape_line(line), err=True)
    if follow:
        trio.run(_follow, watcher, {each.key for each in records.failovers}, as_json)


async def _follow(watcher: EventWatcher, shown: Container[object], as_json: bool) -> None:
    """Print new events until a signal arrives."""

    async def print_events() -> None:
        while True:
            sys.stdout.flush()
            await trio.sleep(FOLLOW_INTERVAL_S)
            for each in await watcher.poll():
                if each.failover is None or each.failover.key not in shown:
                    click.echo(_format_json(each) if as_json else escape_line(_format_text(each)))

    await run_until_signal(print_events)


def is_new_spare(record: FailoverRecord) -> bool:
    """Whether a record only shows that a node became the primary of a new shard without data."""
    return record.before is None and record.slots == "no slots"


def _format_json(event: ClusterEvent) -> str:
    """Format an event as JSON. A failover has the same format as without `--follow`."""
    if event.failover is not None:
        return json.dumps(attrs.asdict(event.failover), ensure_ascii=False)
    return json.dumps(event.to_plain(), ensure_ascii=False)


def _format_text(event: ClusterEvent) -> str:
    if event.failover is not None:
        return format_failover(event.failover)
    return f"{format_time(event.unix_ms, 'milliseconds')}  {event}"


def format_failover(failover: FailoverRecord) -> str:
    """Format a failover record as one line."""
    return f"{format_time(failover.unix_ms, 'milliseconds')}  {describe_failover(failover)}"

"""`pycluster history`: lists failovers with their causes and timings."""

import json
import sys
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING

import attrs
import click

from pycluster.files.history import HISTORY_BYTES_MAX, FailoverRecord
from pycluster.runtime.escaping import escape_line
from pycluster.supervisor.backups.schedule import Schedule
from pycluster.supervisor.commands.options import directory_option
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.look.history import past_of_all

if TYPE_CHECKING:
    from pycluster.supervisor.look.happenings import Happening
    from pycluster.supervisor.look.news import News

FOLLOW_INTERVAL_S = 0.2


@click.command()
@directory_option
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
@click.option("-f", "--follow", is_flag=True, help="Keep printing cluster events until Ctrl-C.")
def history(*, path: Path, as_json: bool, follow: bool) -> None:
    """Show past failovers with their cause, data loss and timing.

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
        import trio

        from pycluster.supervisor.look.news import News

        news = News(directory)
        # The first poll sets the baseline; later polls return only new events.
        trio.run(news.look)
    past = past_of_all(directory, bytes_max=HISTORY_BYTES_MAX)
    if as_json:
        for each in past.passages:
            click.echo(json.dumps(attrs.asdict(each), ensure_ascii=False))
    else:
        lines = [(each.unix_ms, line_of(each)) for each in past.passages]
        lines += [(each.unix_ms, str(each)) for each in Schedule.load(directory.path).failures]
        for _unix_ms, line in sorted(lines):
            click.echo(escape_line(line))
        if not past.passages and not follow:
            click.echo("no failovers recorded")
    for line in past.missing:
        click.echo(escape_line(line), err=True)
    if follow:
        trio.run(_follow, news, past.passages, as_json)


async def _follow(news: "News", shown: Sequence[FailoverRecord], as_json: bool) -> None:
    """Print new events until a signal arrives."""
    import trio

    from pycluster.supervisor.commands.until_signal import until_signal

    async def print_news() -> None:
        while True:
            sys.stdout.flush()
            await trio.sleep(FOLLOW_INTERVAL_S)
            for each in await news.look():
                if each.passage is None or each.passage not in shown:
                    click.echo(_json_of(each) if as_json else escape_line(_text_of(each)))

    await until_signal(print_news)


def _json_of(happening: "Happening") -> str:
    """Format an event as JSON. A failover has the same format as without `--follow`."""
    if happening.passage is not None:
        return json.dumps(attrs.asdict(happening.passage), ensure_ascii=False)
    return json.dumps(happening.to_plain(), ensure_ascii=False)


def _text_of(happening: "Happening") -> str:
    if happening.passage is not None:
        return line_of(happening.passage)
    return f"{_time_of(happening.unix_ms)}  {happening}"


def _time_of(unix_ms: int) -> str:
    return datetime.fromtimestamp(unix_ms / 1_000).astimezone().isoformat(" ", "milliseconds")


def line_of(passage: FailoverRecord) -> str:
    """Format a failover record as one line."""
    when = _time_of(passage.unix_ms)
    before, after = passage.before_at or passage.before, passage.after_at or passage.after
    what = f"{before} -> {after}" if before and passage.reason != "started" else after
    reason = f"{passage.reason} in {passage.command.upper()}" if passage.command else passage.reason
    lost = f", {passage.lost_bytes} B lost" if passage.lost_bytes is not None and passage.before else ""
    steps = [f"elected after {passage.decided_ms} ms", f"committed after {passage.counted_ms} ms"]
    if passage.first_write_ms is not None:
        steps.append(f"first write after {passage.first_write_ms} ms")
    return f"{when}  {passage.slots}  {what}: {reason}{lost}; {', '.join(steps)}"

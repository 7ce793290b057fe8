"""`pycluster top`: a live view of the activity of all nodes."""

import json
import shutil
import sys
from collections import deque
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from pycluster.runtime import clock
from pycluster.supervisor.commands.options import directory_option
from pycluster.supervisor.commands.quantities import Seconds
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster

if TYPE_CHECKING:
    from collections.abc import Callable

    from pycluster.supervisor.diagnostics.events import ClusterEvent
    from pycluster.supervisor.stats.node_stats import NodeStats
    from pycluster.supervisor.stats.overview import Overview

    Show = Callable[[Overview, tuple[ClusterEvent, ...]], None]

INTERVAL_S_DEFAULT = 1.0
FIRST_INTERVAL_S = 0.5
"""Interval between the first two samples, from which the initial rates are computed."""
NODE_TIMEOUT_S = 0.5
EVENTS_MAX = 20


@click.command()
@directory_option
@click.option("--once", is_flag=True, help="Print one sample and exit.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
@click.option(
    "--interval",
    "interval_s",
    type=Seconds(0.1),
    default=INTERVAL_S_DEFAULT,
    show_default=True,
    help="Refresh interval, such as 2 or 500ms.",
)
def top(*, path: Path, once: bool, as_json: bool, interval_s: float) -> None:
    """Monitor throughput, hit rate, memory, latency and lag.

    Shows the nodes of all hosts, and recent events. Press q or Ctrl-C to quit.

    \b
    Examples:
      pycluster top
      pycluster top --once --json
    """
    import trio

    directory, _config = open_cluster(path)
    if sys.stdout.isatty() and not once and not as_json:
        from pycluster.supervisor.commands.top_screen import TopScreen

        screen = TopScreen()
        trio.run(screen.run, partial(_refresh, directory, interval_s, screen.show, once=False))
        return

    from pycluster.supervisor.commands.until_signal import run_until_signal

    show = _print_json if as_json else _print_text
    trio.run(run_until_signal, partial(_refresh, directory, interval_s, show, once=once))


async def _refresh(directory: ClusterDirectory, interval_s: float, show: "Show", *, once: bool) -> None:
    """Query the cluster and call `show` at every interval, until cancelled."""
    import trio

    from pycluster.supervisor.diagnostics.event_watcher import EventWatcher

    # Imported lazily, as other commands do not need these modules.
    from pycluster.supervisor.stats.collector import Collector
    from pycluster.supervisor.stats.node_stats import StatsQuery
    from pycluster.supervisor.stats.overview import build_overview

    collector = Collector(directory, StatsQuery.brief, timeout_s=NODE_TIMEOUT_S, include_remote=True)
    watcher = EventWatcher(directory)
    events: deque[ClusterEvent] = deque(maxlen=EVENTS_MAX)
    before: dict[str, NodeStats] = {}
    sampled_ms, wait_s, is_first = clock.monotonic_ms(), FIRST_INTERVAL_S, True
    while True:
        sample = await collector.collect()
        now_ms = clock.monotonic_ms()
        events.extend(await watcher.poll())
        # If no node responds, there is no point in waiting for a second sample.
        if not is_first or not any(answer.value for answer in sample.results):
            show(build_overview(before, sample, (now_ms - sampled_ms) / 1_000), tuple(events))
            wait_s = interval_s
            if once:
                return
        before = {each.plan.node_id: each.value for each in sample.results if each.value}
        sampled_ms, is_first = now_ms, False
        await trio.sleep(wait_s)


def _print_text(summary: "Overview", events: "tuple[ClusterEvent, ...]") -> None:
    columns, height = shutil.get_terminal_size() if sys.stdout.isatty() else (1_000, 1_000)
    click.echo(
        "\n".join(
            summary.render_lines([f"{each.time}  {each}" for each in events], width=columns, height=height)
        )
    )


def _print_json(summary: "Overview", events: "tuple[ClusterEvent, ...]") -> None:
    fields = {**summary.to_plain(), "events": [each.to_plain() for each in events]}
    click.echo(json.dumps(fields, ensure_ascii=False))

"""`pycluster top`: a live view of the activity of all nodes."""

import json
import shutil
import sys
from contextlib import aclosing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import attrs
import click
lazy import trio

from pycluster.cli.options.common import directory_option
from pycluster.cli.options.quantities import Seconds
from pycluster.supervisor.directory.isolation import Shared, check_shared
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
lazy from pycluster.cli.commands.top_screen import TopScreen
lazy from pycluster.cli.commands.until_signal import race, run_until_signal
lazy from pycluster.supervisor.diagnostics.findings_cache import CURRENT_S, FindingsCache
lazy from pycluster.supervisor.metrics.stats.poller import OverviewPoller
lazy from pycluster.supervisor.monitoring.host import HostState

if TYPE_CHECKING:
    from collections.abc import Callable

    from pycluster.supervisor.diagnostics.events import ClusterEvent
    from pycluster.supervisor.metrics.stats.overview import Overview

    Show = Callable[[Overview, tuple[ClusterEvent, ...]], None]

INTERVAL_S_DEFAULT = 1.0
NODE_TIMEOUT_S = 2.0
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
    directory, _config = open_cluster(path)
    check_shared(directory, Shared.NETWORK)
    if sys.stdout.isatty() and not once and not as_json:
        screen = TopScreen()
        trio.run(screen.run, partial(_refresh, directory, interval_s, screen.show, once=False))
        return

    show = _print_json if as_json else _print_text
    trio.run(run_until_signal, partial(_refresh, directory, interval_s, show, once=once))


async def _refresh(directory: ClusterDirectory, interval_s: float, show: Show, *, once: bool) -> None:
    """Query the cluster and call `show` at every interval, until cancelled."""
    poller = OverviewPoller(directory, timeout_s=NODE_TIMEOUT_S, events_max=EVENTS_MAX)
    findings = FindingsCache()

    async def show_samples() -> None:
        while True:
            _sample, summary = await poller.poll()
            problems = await findings.problems(timeout_s=0 if findings.is_current else CURRENT_S)
            show(attrs.evolve(summary, findings=tuple(problems)), tuple(poller.events))
            if once:
                return
            await trio.sleep(interval_s)

    async with aclosing(poller.collector):
        await race(show_samples, partial(findings.run, lambda: HostState(directory, poller.collector.config)))


def _print_text(summary: Overview, events: tuple[ClusterEvent, ...]) -> None:
    columns, height = shutil.get_terminal_size() if sys.stdout.isatty() else (1_000, 1_000)
    click.echo(
        "\n".join(
            summary.render_lines([f"{each.time}  {each}" for each in events], width=columns, height=height)
        )
    )


def _print_json(summary: Overview, events: tuple[ClusterEvent, ...]) -> None:
    fields = {**summary.to_plain(), "events": [each.to_plain() for each in events]}
    click.echo(json.dumps(fields, ensure_ascii=False))

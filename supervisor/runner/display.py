"""The output of `up`: a table of nodes as they start, connection instructions, then one line per event.

On a terminal the table is redrawn in place with rich. Otherwise rows are printed in order as nodes serve.
"""

import sys
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from itertools import takewhile
from typing import TYPE_CHECKING

import attrs
lazy from rich.live import Live
lazy from rich.table import Table
lazy from rich.text import Text

from pycluster.runtime import clock
from pycluster.runtime.reporting.line_queue import LineQueue
from pycluster.supervisor.changes.checks.open_files import ClientCapacity
from pycluster.supervisor.monitoring.report.capacity import describe_memory
from pycluster.supervisor.monitoring.report.connection_help import Credentials, connection_instructions
from pycluster.supervisor.monitoring.report.crash_loss import describe_crash_losses
from pycluster.supervisor.monitoring.report.report import SERVING, ClusterReport, NodeReport
from pycluster.supervisor.monitoring.report.table import COLUMNS, INITIAL_WIDTHS, fit_columns, format_row
lazy from pycluster.supervisor.terminal import Terminal

if TYPE_CHECKING:
    from pycluster.supervisor.runner.children import Child, ChildEvent

STATE_STYLES = {SERVING: "green", "starting": "yellow", "loading": "yellow", "restarting": "yellow"}


@attrs.frozen(kw_only=True)
class DisplayOptions:
    """The details that `up` displays to the user.

    Attributes:
        started_ms: When the command started (monotonic clock), for reporting the startup time.
        status_command: The command that shows the cluster's status.
        stop_command: The command that stops the cluster.
        cli_command: The command that opens a prompt for Redis commands.
        console: The URL of the web console; empty if it is disabled.
        credentials: The authentication and TLS settings for clients.
        maxclients: The number of clients that each node should accept; 0 skips the check.
        origin: Whether the cluster was created or loaded, and where; empty to omit the line.
        is_foreground: Whether `up` stays in the foreground once all nodes serve. Otherwise later output is
            dropped, because it would go to the log, which already contains the same information.
    """

    started_ms: int
    status_command: str
    stop_command: str
    cli_command: str = "pycluster cli"
    console: str = ""
    credentials: Credentials = attrs.field(factory=Credentials)
    maxclients: int = 0
    origin: str = ""
    is_foreground: bool


class Display(ABC):
    """Displays the progress of one supervisor run. Create it with `make_display`."""

    def __init__(self, options: DisplayOptions) -> None:
        self._options = options
        self._is_ready = False
        self._events = LineQueue(self._print_events)
        """The output may be a file on a stalled disk, which must not block the running supervisor."""

    def show_event(self, child: Child, event: ChildEvent, report: Callable[[], ClusterReport]) -> None:
        """Display a child's lifecycle event. `report` builds the cluster state, which only startup needs."""
        if child.plan is None and event.name == "SERVING" and not child.restarts:
            # Clients do not need the bus, so only its restarts are shown, not its first start.
            return
        if not self._is_ready:
            self._show_progress(child, event, report())
        elif self._options.is_foreground:
            self._events.put(f"{_wall_time()}  {describe_event(child, event)}".encode())

    def show_ready(
        self,
        report: ClusterReport,
        *,
        problem: str = "",
        awaited_hosts: str = "",
        is_data_missing: bool = False,
        unwritten: Sequence[str] = (),
        forwarders: Sequence[ClientCapacity] = (),
    ) -> None:
        """Show the final table and the connection instructions once startup is complete.

        `problem` explains why some nodes are not serving; with `is_data_missing`, no other node serves their
        data. `awaited_hosts` names the other hosts that all nodes are waiting for. `unwritten` lists the
        nodes that failed to write a newly required persistence file. `forwarders` has the capacities of the
        proxy and the relay.
        """
        self._finish_table(report)
        self._is_ready = True
        took_s = (clock.monotonic_ms() - self._options.started_ms) / 1000
        if report.nodes:
            serving = sum(node.state == SERVING for node in report.nodes) if problem else len(report.nodes)
            count = "1 node is serving" if serving == 1 else f"{serving} nodes are serving"
            connect = connection_instructions(report, self._options.credentials, self._options.cli_command)
            available = "" if is_data_missing else ", and all data is available without the remaining nodes"
            degraded_note = f"{available}\n{problem}" if problem else ""
            state = f"{count} after {took_s:.2f} s{degraded_note}"
            if awaited_hosts:
                state = f"this host is up and will serve once the other hosts are reachable\n{awaited_hosts}"
            origin = [f"cluster   {self._options.origin}"] if self._options.origin else []
            losses = describe_crash_losses(report.nodes)
            disk = [f"{'' if index else 'disk':10}{line}" for index, line in enumerate(losses)]
            summary = [*origin, *describe_memory(report), *disk, connect]
            self.show_note("\n".join(["", state, "", *summary]))
        else:
            self.show_note("this host has no nodes; it only acts as a voter when needed\n")
        ctrl_c_hint = ", or Ctrl-C" if self._options.is_foreground else ""
        console = f"          {self._options.console}\n" if self._options.console else ""
        self.show_note(
            f"status    {self._options.status_command}\n{console}stop      "
            f"{self._options.stop_command}{ctrl_c_hint}"
        )
        for line in unwritten:
            self.show_note(line)
        wanted = self._options.maxclients
        clients = min((node.maxclients for node in report.nodes if node.maxclients), default=wanted)
        restrictions = [
            f"the open file limit restricts {each.process} to {each.clients} clients instead of {wanted}"
            if each.ports_count == 1
            else f"the open file limit restricts {each.process} to {each.clients} clients over all its ports"
            for each in (ClientCapacity("a node", clients), *forwarders)
            if each.clients < wanted * each.ports_count
        ]
        if restrictions:
            self.show_note("\n".join(["", *restrictions]))
            self.show_note("(raise it with ulimit -n before the next start)")

    def show_note(self, text: str) -> None:
        """Print a message, such as a result of the startup."""
        print(text, flush=True)

    def show_stopping(self, *, saves: bool, notes: Sequence[str] = ()) -> None:
        """Announce the shutdown. With `saves`, the nodes write their data to disk first."""
        detail = "; nodes are saving their data (press Ctrl-C again to kill them)" if saves else ""
        self.close()
        self.show_unless_detached(f"stopping{detail}")
        for note in notes:
            self.show_unless_detached(note)

    def show_stopped(self) -> None:
        """Announce that all processes have exited."""
        self.show_unless_detached("stopped")

    def close(self) -> None:  # noqa: B027 - only the live display needs cleanup
        """Restore the terminal. Idempotent."""

    @abstractmethod
    def _show_progress(self, child: Child, event: ChildEvent, report: ClusterReport) -> None: ...

    @abstractmethod
    def _finish_table(self, report: ClusterReport) -> None: ...

    def show_unless_detached(self, text: str) -> None:
        """Print a message, unless the output already goes to the log."""
        if self._options.is_foreground or not self._is_ready:
            self._events.flush()
            self.show_note(text)

    def _print_events(self, lines: Sequence[bytes], dropped_count: int) -> None:
        if dropped_count:
            self.show_note(f"dropped {dropped_count} lines, because the output could not be written")
        for line in lines:
            self.show_note(line.decode())


class PlainDisplay(Display):
    """Prints one line per serving node, in the order of `status`, for pipes and log files."""

    def __init__(self, options: DisplayOptions) -> None:
        super().__init__(options)
        self._serving: set[str] = set()
        self._shown: set[str] = set()
        self._widths: Sequence[int] = INITIAL_WIDTHS

    def _show_progress(self, child: Child, event: ChildEvent, report: ClusterReport) -> None:
        if child.plan is None:
            return
        if event.name in ("EXITED", "FAILED", "LOADING"):
            self.show_note(describe_event(child, event))
        elif event.name == "SERVING":
            self._serving.add(child.name)
            rows = takewhile(lambda node: node.name in self._serving and node.state == SERVING, report.nodes)
            self._print_rows(report, rows)

    def _finish_table(self, report: ClusterReport) -> None:
        self._print_rows(report, (node for node in report.nodes if node.name in self._serving))

    def _print_rows(self, report: ClusterReport, nodes: Iterable[NodeReport]) -> None:
        """Print the rows of those `nodes` that have not been printed yet."""
        for node in nodes:
            if node.name in self._shown:
                continue
            # Remote primaries have longer names, and migrated slots form several ranges. Both are usually
            # known by the time the first node serves.
            self._widths = [
                max(width, *(len(column.cell(each)) for each in report.nodes))
                for width, column in zip(self._widths, COLUMNS, strict=True)
            ]
            if not self._shown:
                self.show_note(format_row([column.title for column in COLUMNS], self._widths))
            self._shown.add(node.name)
            self.show_note(format_row([column.cell(node) for column in COLUMNS], self._widths))


class LiveDisplay(Display):
    """Redraws a table in place, for terminals."""

    def __init__(self, options: DisplayOptions) -> None:
        super().__init__(options)
        # Refresh on events instead of from a thread, so that nothing runs concurrently with the event loop.
        self._live = Live(console=Terminal(), auto_refresh=False)
        self._live.start()

    def close(self) -> None:
        self._live.stop()

    def _show_progress(self, child: Child, event: ChildEvent, report: ClusterReport) -> None:
        self._live.update(rich_table(report, width=self._live.console.width), refresh=True)

    def _finish_table(self, report: ClusterReport) -> None:
        self._live.update(rich_table(report, width=self._live.console.width), refresh=True)
        self._live.stop()


def make_display(options: DisplayOptions) -> Display:
    """Return the display that suits standard output."""
    return LiveDisplay(options) if sys.stdout.isatty() else PlainDisplay(options)


def describe_event(child: Child, event: ChildEvent) -> str:
    """Describe a child's lifecycle event in one line."""
    text = child.exit_description if event.name == "EXITED" else event.value
    if event.name in ("STARTED", "ADOPTED") and child.identity:
        text += f", pid {child.identity.pid}"
    return f"{child.name} {text}"


def rich_table(report: ClusterReport, *, width: int) -> Table:
    """Build the node table for a terminal of this width."""
    # Without edge padding or overflowing titles, the table is as wide as the one in `status`.
    table = Table(box=None, header_style="bold", pad_edge=False)
    columns = fit_columns(COLUMNS, report.nodes, width=width)
    for column in columns:
        table.add_column(column.title, no_wrap=True)
    for node in report.nodes:
        *cells, state = (column.cell(node) for column in columns)
        table.add_row(*cells, Text(state, style=STATE_STYLES.get(state, "red")))
    return table


def _wall_time() -> str:
    return datetime.fromtimestamp(clock.unix_ms() / 1000).astimezone().strftime("%H:%M:%S")

"""Builds the supervisor's report on the state of the cluster's processes."""

import contextlib
import os

import attrs
import trio

from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.monitoring.collector import probe_node
from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.connections.probe import Target
from pycluster.supervisor.monitoring.meters import CommandRateMeter, UsageMeter
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.report.report import SILENT, ClusterReport, ProcessReport
from pycluster.supervisor.monitoring.report_builder import build_report
from pycluster.supervisor.runner.children import Child, State
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.settings_sync import SettingsSync

# CPU usage is computed from two samples taken this far apart.
USAGE_INTERVAL_S = 0.1

CRASH_REPORT_TTL_MS = 600_000
"""After a node has served this long, its last crash is no longer reported."""


class ClusterReporter:
    """Probes the nodes of a process tree and measures their resource usage."""

    def __init__(self, tree: ProcessTree, settings: SettingsSync) -> None:
        self._tree = tree
        self._settings = settings
        self._meter = UsageMeter()
        self._loads = CommandRateMeter()

    async def report(self, *, measures_usage: bool) -> ClusterReport:
        """Return the current cluster state. Takes as long as the slowest node's reply, up to the probe
        timeout.
        """
        children = (self._tree.bus, *self._tree.nodes)
        for each in children:
            each.usage = self._meter.read(each.identity.pid) if each.identity else None
        node_replies: dict[str, NodeInfo] = {}
        async with trio.open_nursery() as tasks:
            for each in self._tree.nodes:
                tasks.start_soon(self._probe, each, node_replies)
            if measures_usage:
                tasks.start_soon(trio.sleep, USAGE_INTERVAL_S)
        for each in children:
            each.usage = self._meter.read(each.identity.pid) if each.identity else None
        return self._build_report(node_replies, marks_unresponsive=True)

    def cached_report(self) -> ClusterReport:
        """Return the last known state without probing any node."""
        known = {
            each.plan.node_id: each.node_reply for each in self._tree.nodes if each.plan and each.node_reply
        }
        return self._build_report(known, marks_unresponsive=False)

    def _build_report(self, node_replies: dict[str, NodeInfo], *, marks_unresponsive: bool) -> ClusterReport:
        """Build a report. With `marks_unresponsive`, a serving node without a reply is reported as
        unresponsive.
        """
        processes: dict[str, ProcessReport] = {}
        for each in self._tree.nodes:
            if each.plan is not None:
                is_unresponsive = (
                    marks_unresponsive
                    and each.state is State.SERVING
                    and each.plan.node_id not in node_replies
                )
                processes[each.plan.node_id] = attrs.evolve(
                    _process_report(each, SILENT if is_unresponsive else str(each.state)),
                    settings_problem=self._settings.progress_of(each).describe(),
                )
        report = build_report(
            self._tree.directory.path,
            self._tree.config,
            supervisor_pid=os.getpid(),
            bus=_process_report(self._tree.bus, str(self._tree.bus.state)),
            processes=processes,
            node_replies=node_replies,
            loads=self._loads if marks_unresponsive else None,
        )
        exits = {each.name: each.last_exit for each in (self._tree.bus, *self._tree.nodes)}
        exits["proxy"] = self._tree.proxy.last_exit
        since_ms = clock.monotonic_ms() - CRASH_REPORT_TTL_MS
        recent = {name: status for name, (status, at_ms) in exits.items() if status and at_ms > since_ms}
        return attrs.evolve(report, recent_exits=recent, stalled_starts=self._stalled_starts())

    def _stalled_starts(self) -> tuple[str, ...]:
        """Return the names of the processes whose start waits for the disk.

        Only the supervisor knows their pids, because writing a pid record needs the disk too.
        """
        proxy = self._tree.proxy
        names = [
            each.name
            for each in (self._tree.bus, *self._tree.nodes)
            if _is_start_stalled(each.identity, is_starting=each.state is State.STARTING)
        ]
        if _is_start_stalled(proxy.identity, is_starting=proxy.is_starting):
            names.append("proxy")
        return tuple(names)

    async def _probe(self, each: Child, node_replies: dict[str, NodeInfo]) -> None:
        if each.plan is None or each.identity is None:
            return
        with contextlib.suppress(ProbeError):
            node_reply = await probe_node(Target.for_local_node(self._tree.config, each.plan))
            if node_reply.myself == each.plan.node_id:
                node_replies[node_reply.myself] = node_reply


def _is_start_stalled(process: ProcessIdentity | None, *, is_starting: bool) -> bool:
    """Return whether the disk delays a process's start, or its exit and therefore its successor's start."""
    if process is None:
        return False
    return process.is_exit_stalled() or (is_starting and process.is_in_disk_wait())


def _process_report(each: Child, state: str) -> ProcessReport:
    pid = each.identity.pid if each.identity else None
    return ProcessReport(
        pid=pid,
        state=state,
        restarts=each.restarts,
        usage=each.usage if pid else None,
        trouble=each.crash_reason if each.serving_duration_ms < CRASH_REPORT_TTL_MS else "",
    )

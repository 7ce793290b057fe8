"""Monitors cluster startup: waits until the cluster serves, or diagnoses why it does not."""

import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from math import inf
from pathlib import Path

import attrs
import trio

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.cluster.controller.failover_waits import REPAIR_WAIT
from pycluster.cluster.map.lost_hosts import slot_recipients
from pycluster.cluster.view import Health
from pycluster.runtime import clock
from pycluster.supervisor.diagnostics.hosts import lease_problem
from pycluster.supervisor.diagnostics.outage import REMOVAL, find_outage, without_serving_state
from pycluster.supervisor.diagnostics.slot_ranges import format_slots, unassigned_slots
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.collector import BUS_TIMEOUT_S
from pycluster.supervisor.monitoring.connections.bus_watchdog import BusUnresponsiveError, query_bus_status
from pycluster.supervisor.monitoring.convergence import wait_for_first_sync
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.report.report import STARTING, ClusterReport
from pycluster.supervisor.processes.log_tail import last_log_message, log_size
from pycluster.supervisor.processes.shutdown.nodes import disk_problem
from pycluster.supervisor.runner.children import Child, ChildEvent, State
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.wording import join_truncated

log = logging.getLogger(__name__)


# The fork server may take long to load on a busy machine, so the startup timeout only begins with the first
# process.
FIRST_PROCESS_TIMEOUT_S = 120
# The startup timeout is a base plus an allowance per node. It is extended for as long as another node starts
# serving every `PROGRESS_TIMEOUT_S`.
START_TIMEOUT_S = 30
START_TIMEOUT_PER_NODE_S = 0.1
PROGRESS_TIMEOUT_S = 10
# A node that crashes this often during startup is considered unable to start.
STARTUP_CRASHES_MAX = 4
# If a node cannot start, its replicas take over after the node timeout. This is the extra time allowed for
# that failover.
FAILOVER_GRACE_S = 5
POLL_INTERVAL_S = 0.25
# For a poll that queries all other hosts.
REMOTE_POLL_INTERVAL_S = 3
# Enough time for hosts that start together to find each other.
HOST_DISCOVERY_GRACE_S = 10
# Most starts have ended by then, so they do not query the bus for damaged files.
REPAIR_CHECK_DELAY_S = 2


class StartupMonitor:
    """Monitors the nodes until the cluster serves.

    Args:
        tree: The cluster's processes.
        get_report: Returns a current cluster report.
    """

    def __init__(self, tree: ProcessTree, get_report: Callable[[], Awaitable[ClusterReport]]) -> None:
        self._directory = tree.directory
        self._tree = tree
        self._get_report = get_report
        self._was_up_before = tree.directory.bus_log.exists()
        logs = map(self._log_path, (tree.bus, *tree.nodes))
        self._logged_bytes = {path: log_size(path) for path in logs}
        """The initial size of each log. Content before that offset comes from earlier processes."""
        self._first_event = trio.Event()
        self._crash_looping = trio.Event()
        self.stop_requested = trio.Event()
        """Set when the supervisor must stop, which ends all waits."""
        self.awaited_hosts = ""
        """Describes the other hosts that the nodes are waiting for, if that is what blocks startup."""
        self.awaited_repairs = ""
        """Describes the shards without an intact copy, if all other shards serve."""
        self.is_every_shard_down = False
        """Whether `awaited_repairs` leaves no shard that serves, on any host."""

    def handle(self, each: Child, event: ChildEvent) -> None:
        """Handle a child's lifecycle event during startup."""
        self._first_event.set()
        if event in (ChildEvent.EXITED, ChildEvent.FAILED) and each.restarts + 1 >= STARTUP_CRASHES_MAX:
            self._crash_looping.set()

    async def wait(self) -> str:
        """Wait until the cluster serves, is only waiting for other hosts or repairs, or a stop is requested.

        Returns:
            `awaited_repairs`, or the problem of any failed nodes whose data is served by other nodes; empty
            if all nodes serve.

        Raises:
            StartError: the cluster failed to start.
        """
        await self.wait_any(FIRST_PROCESS_TIMEOUT_S, self._first_event.wait)
        conditions = (
            self._crash_looping.wait,
            self._tree.wait_serving,
            self._wait_blocked_on_hosts,
            self._wait_blocked_on_repairs,
        )
        remaining_s = start_timeout_s(len(self._tree.nodes))
        while remaining_s > 0 and not (
            self._tree.is_serving or self.stop_requested.is_set() or self._crash_looping.is_set()
        ):
            await self.wait_any(remaining_s, *conditions)
            if self.awaited_repairs:
                return self.awaited_repairs
            remaining_s = 0 if self.awaited_hosts else self._timeout_extension_s()
        if self._tree.is_serving or self.awaited_hosts or self.stop_requested.is_set():
            return ""
        error = self.startup_error()
        if self._was_up_before and await self._wait_for_failover():
            return str(error)
        raise error

    async def wait_for_proxy(self) -> None:
        """Wait until the proxy, if any, accepts clients or a stop is requested. Raises `StartError`."""
        proxy = self._tree.proxy
        if proxy.problems:
            await self.wait_any(START_TIMEOUT_S, proxy.wait_applied)
        if proxy.problems and not self.stop_requested.is_set():
            raise StartError(proxy.problems[0])

    async def wait_for_replicas(self) -> None:
        """Wait for a limited time until this host's replicas can be promoted, or a stop is requested."""
        node_ids = {plan.node_id for plan in self._tree.config.active_nodes}
        await self.wait_any(inf, partial(wait_for_first_sync, self._directory, self._tree.config, node_ids))

    async def wait_for_lease(self) -> None:
        """Wait for a limited time until this host has a lease, and otherwise set `awaited_hosts`.

        Raises:
            StartError: this host was removed from the cluster while it was down.
        """
        if not self._tree.config.bus_port:
            return
        deadline_s = trio.current_time() + (0 if self.awaited_hosts else HOST_DISCOVERY_GRACE_S)
        find = partial(find_outage, self._directory, waits_for_renewal=False)
        while outage := await trio.to_thread.run_sync(find):
            if outage is REMOVAL:
                raise StartError(outage.reason)
            if self.stop_requested.is_set() or trio.current_time() >= deadline_s:
                self.awaited_hosts = outage.reason
                return
            await self.wait_any(POLL_INTERVAL_S)

    async def wait_any[T](self, timeout_s: float, *waits: Callable[[], Awaitable[T]]) -> T | None:
        """Return the result of the first of `waits` to finish; None after the timeout or a stop request."""
        results: list[T] = []

        async def cancel_after(wait: Callable[[], Awaitable[T]]) -> None:
            results.append(await wait())
            tasks.cancel_scope.cancel()

        with trio.move_on_after(timeout_s):
            async with trio.open_nursery() as tasks:
                for wait in waits:
                    tasks.start_soon(cancel_after, wait)
                await self.stop_requested.wait()
                tasks.cancel_scope.cancel()
        return results[0] if results else None

    def progress_report(self, report: ClusterReport) -> ClusterReport:
        """Return the report to display during startup: nodes serve only once the host has a lease."""
        if self._tree.config.bus_port and lease_problem(self._directory):
            return attrs.evolve(report, nodes=without_serving_state(report.nodes, STARTING))
        return report

    async def _wait_blocked_on_hosts(self) -> None:
        """Return once all local processes are running and only other hosts are missing."""
        await trio.sleep(HOST_DISCOVERY_GRACE_S)
        while True:
            if self._all_processes_running() and (
                awaited_hosts := lease_problem(self._directory)
                or self._coverage_problem()
                or self._failover_problem()
            ):
                self.awaited_hosts = awaited_hosts
                return
            await trio.sleep(POLL_INTERVAL_S)

    async def _wait_blocked_on_repairs(self) -> None:
        """Return once only shards without an intact copy keep nodes from serving."""
        await trio.sleep(REPAIR_CHECK_DELAY_S)
        interval_s = REMOTE_POLL_INTERVAL_S if self._tree.config.bus_port else POLL_INTERVAL_S
        while not (problem := await self._repair_problem()):  # noqa: ASYNC110 - the bus sends no event
            await trio.sleep(interval_s)
        self.awaited_repairs = problem

    async def _repair_problem(self) -> str:
        if not self._all_processes_running():
            return ""
        try:
            bus = await query_bus_status(self._directory.bus_socket, with_nodes=True, timeout_s=BUS_TIMEOUT_S)
        except BusUnresponsiveError as exc:
            log.debug("cannot check for damaged files: %s", exc)
            return ""
        records = {each.record.node_id: each.record for each in bus.nodes}
        reasons = {node_id: each.waits_for for node_id, each in records.items()}
        if not (bus.is_coordinator or lease_problem(self._directory)):
            host = HostState(self._directory, self._tree.config)
            reasons = await trio.to_thread.run_sync(lambda: host.node_waits, abandon_on_cancel=True)
        waits = {
            each.shard_id: reasons[node_id]
            for node_id, each in records.items()
            if REPAIR_WAIT in reasons.get(node_id, "")
        }
        needs_all = self._tree.config.settings.get("cluster-require-full-coverage") == "yes"
        for node in self._tree.nodes:
            record = None if node.plan is None else records.get(node.plan.node_id)
            if record is None or record.health is not Health.ONLINE:
                return ""
            if not (node.serving.is_set() or record.shard_id in waits or needs_all):
                return ""
        shards = {each.shard_id for each in records.values() if each.slots or each.plain_port}
        is_any_serving = any(node.serving.is_set() for node in self._tree.nodes)
        self.is_every_shard_down = bool(waits) and (
            shards <= waits.keys() or (needs_all and not is_any_serving)
        )
        status = format_command("status", self._directory.path)
        return "\n".join(
            f"a shard is DOWN and waits for {each}; run `{status}` for the command" for each in waits.values()
        )

    def _coverage_problem(self) -> str:
        """Describe lost slots that keep all nodes from serving. `recover` needs a running supervisor."""
        config = self._tree.config
        if not config.bus_port or config.settings.get("cluster-require-full-coverage") != "yes":
            return ""
        if (state := HostState(self._directory, config).saved) is None:
            return ""
        reachable = slot_recipients(state.committed_map)
        if not (slots := unassigned_slots(each for shard in reachable for each in shard.slots)):
            return ""
        doctor = format_command("doctor", self._directory.path)
        return f"no reachable host has {format_slots(slots)}; run `{doctor}` for a fix"

    def _failover_problem(self) -> str:
        """Describe the unreachable replicas for which all nodes that do not serve are waiting."""
        config = self._tree.config
        if not config.bus_port or (state := HostState(self._directory, config).saved) is None:
            return ""
        cluster_map, awaited = state.committed_map, set[str]()
        members = {
            each.primary_id: cluster_map.members_by_shard[each.shard_id] for each in cluster_map.shards
        }
        for node in self._tree.nodes:
            if node.plan is None or node.state is State.SERVING:
                continue
            hosts = (cluster_map.hosts_by_id[each.host_id] for each in members.get(node.plan.node_id, ()))
            if not (fenced := {f"host {each.display_name}" for each in hosts if each.is_fenced}):
                return ""
            awaited |= fenced
        doctor = format_command("doctor", self._directory.path)
        names = ", ".join(sorted(awaited))
        return (
            names and f"the last copy of a shard may be on the unreachable {names}; run `{doctor}` for a fix"
        )

    def _all_processes_running(self) -> bool:
        return not self._tree.is_loading and all(
            each.identity is not None for each in (self._tree.bus, *self._tree.nodes)
        )

    def startup_error(self) -> StartError:
        """Build the error that names the processes that are not serving, with the cause if it is known."""
        children = (self._tree.bus, *self._tree.nodes)
        not_serving = [each for each in children if each.state is not State.SERVING]
        problem = next((each.problem for each in not_serving if each.problem), None)
        if problem is not None:
            return StartError(f"cannot start processes: {problem} (see {self._directory.supervisor_log})")
        if self._crash_looping.is_set():
            # The other nodes only wait for these.
            not_serving = [each for each in not_serving if each.restarts] or not_serving
        timeout_s = start_timeout_s(len(self._tree.nodes))
        verbs = (
            ("keeps crashing", "is not serving")
            if len(not_serving) == 1
            else ("keep crashing", "are not serving")
        )
        reason = verbs[0] if self._crash_looping.is_set() else f"{verbs[1]} after {timeout_s:.0f} s"
        return StartError(
            f"{join_truncated([each.name for each in not_serving])} "
            f"{reason}{self._failure_detail(not_serving)}"
        )

    def _timeout_extension_s(self) -> float:
        """Return how much longer to wait after the startup timeout has expired; 0 gives up."""
        if self._tree.is_loading:
            # Loading time depends on the size of the data, so it has no limit.
            return PROGRESS_TIMEOUT_S
        if self._tree.waits_for_disk:
            log.warning("the start is waiting for the disk of %s", self._directory.path)
            return PROGRESS_TIMEOUT_S
        newest_ms = max((each.serving_since_ms or 0 for each in self._tree.nodes), default=0)
        return max(PROGRESS_TIMEOUT_S - (clock.monotonic_ms() - newest_ms) / 1_000, 0)

    async def _wait_for_failover(self) -> bool:
        """Wait for the running nodes to take over from the failed nodes. Return True if they do."""
        timeout_s = (
            spec_fields_from_settings(self._tree.config.settings)["node_timeout_ms"] / 1_000
            + FAILOVER_GRACE_S
        )
        deadline_s = trio.current_time() + timeout_s
        while any(each.serving.is_set() for each in self._tree.nodes) and not self.stop_requested.is_set():
            if (await self._get_report()).is_fully_served:
                return True
            if trio.current_time() >= deadline_s and not self._tree.is_loading:
                return False
            await self.wait_any(POLL_INTERVAL_S)
        return self.stop_requested.is_set()

    def _failure_detail(self, not_serving: Sequence[Child]) -> str:
        # A process that cannot write to disk cannot have logged its error.
        folders = (self._directory.path, *(self._log_path(each).parent for each in not_serving))
        if problem := next(filter(None, map(disk_problem, filter(Path.exists, folders))), ""):
            return f": {problem}"
        for each in not_serving:
            path = self._log_path(each)
            if message := last_log_message(path, since_bytes=self._logged_bytes.get(path, 0)):
                return f": {message} ({path})"
        return f" (see {self._directory.supervisor_log})"

    def _log_path(self, each: Child) -> Path:
        return self._directory.bus_log if each.plan is None else self._directory.node_log(each.plan)


def start_timeout_s(nodes: int) -> float:
    """Return the startup timeout for this many nodes."""
    return START_TIMEOUT_S + START_TIMEOUT_PER_NODE_S * nodes

"""The supervisor's main loop: its process tree, control socket, signal handling and user output."""

import contextlib
import json
import logging
import os
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import trio

from pycluster.cluster.wire import to_plain
from pycluster.runtime import clock
from pycluster.supervisor.changes.launch import DirectoryClaim
from pycluster.supervisor.configuration.cluster_config import NodePlan
from pycluster.supervisor.diagnostics.diagnosis import own_findings
from pycluster.supervisor.diagnostics.hosts import shutdown_warnings
from pycluster.supervisor.directory.adoption import running_nodes
from pycluster.supervisor.errors import InputError, StartError, SupervisorError
from pycluster.supervisor.monitoring.connections.control import ControlServer
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.processes.forker import Forker, ForkServerProcess
from pycluster.supervisor.processes.plain_sockets import PlainSockets
from pycluster.supervisor.processes.shutdown.nodes import save_failure_message
from pycluster.supervisor.runner.announcement import announce
from pycluster.supervisor.runner.children import Child, ChildEvent
from pycluster.supervisor.runner.display import Display
from pycluster.supervisor.runner.placement_agent import apply_placement, manage_port_replicas
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.replaced_hosts import remove_replaced_hosts
from pycluster.supervisor.runner.requests import handle_request
from pycluster.supervisor.runner.rolling_restart.reexec import ReexecCommand
from pycluster.supervisor.runner.secret_rotation import rotate_weak_secrets
from pycluster.supervisor.runner.services import Services
from pycluster.supervisor.runner.startup_monitor import start_timeout_s

log = logging.getLogger(__name__)

CHECK_THREADS_MAX = 8


class SupervisorRun:
    """Runs the supervisor until a signal, a request or the closing of the lifeline stops it.

    Args:
        lifeline: A socket descriptor, or None. One JSON line is written to it when the cluster serves, and
            everything is stopped when its other end closes.
        on_serving: Called when the cluster serves, with a flag for whether the nodes have applied the new
            settings. A daemon uses it to detach from its terminal.
    """

    def __init__(
        self,
        claimed: DirectoryClaim,
        fork_server: ForkServerProcess,
        display: Display,
        sockets: PlainSockets,
        *,
        lifeline: int | None,
        on_serving: Callable[[bool], None],
    ) -> None:
        directory, config = claimed.directory, claimed.config
        self._claimed = claimed
        self._directory = directory
        self._display = display
        self._lifeline = lifeline
        self._on_serving = on_serving
        # A failed start must not stop nodes that were already running.
        self._keep_on_failure = bool(running_nodes(directory, config))
        forker = Forker(directory.supervisor_log, fork_server)
        self._host = Services(claimed, ProcessTree(directory, config, forker, self._on_child_event, sockets))
        self._stop_requested = self._host.startup.stop_requested
        self._check_threads = trio.CapacityLimiter(CHECK_THREADS_MAX)
        self._stopped = trio.Event()
        self._problems: list[str] = []
        self._is_interrupted = False
        self._unsaved_stores: set[NodePlan] | None = None
        """The stores for which the stop has waited. None if it must not wait, because no user is there."""
        self._token = clock.new_token()
        self.replacement: ReexecCommand | None = None
        """The program that takes over the bus and the nodes after `run` returns; None if they were
        stopped.
        """

    async def run(self) -> list[str]:
        """Start the cluster, keep it running, and stop it on request.

        Returns:
            A message for each node that did not exit cleanly. Empty if `replacement` is set.

        Raises:
            StartError: the cluster failed to start, and the processes that were started have been stopped.
            KeyboardInterrupt: a signal arrived during startup, or a second signal arrived during shutdown.
        """
        # Install this before the first checkpoint: trio's default Ctrl-C handling would leave processes
        # behind.
        with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
            return await self._run(signals)

    async def _run(self, signals: AsyncIterator[int]) -> list[str]:
        control = ControlServer(
            self._directory.control_socket, self._handle_request, marker_file=self._directory.config_file
        )
        listener = control.listen()
        async with trio.open_nursery() as tasks:
            tasks.start_soon(control.serve, listener)
            tasks.start_soon(self._watch_signals, signals)
            if self._lifeline is not None:
                tasks.start_soon(self._watch_lifeline, self._lifeline)
            tasks.start_soon(self._host.tree.run)
            tasks.start_soon(self._sync_settings)
            if self._keep_on_failure:
                tasks.start_soon(self._resume_change, self._host.membership.complete_joins)
            async with trio.open_nursery() as startup:
                startup.start_soon(self._host.membership.stop_closed_nodes)
                failure = await self._wait_for_startup()
                startup.cancel_scope.cancel()
            if failure is None:
                tasks.start_soon(self._resume_change, self._host.membership.complete_removals)
                tasks.start_soon(self._host.restarter.restart_each, self._claimed.applied.to_restart)
                tasks.start_soon(rotate_weak_secrets, self._host.tree)
                self._host.may_sync_settings.set()
                self._unsaved_stores = set() if self._lifeline is None else None
                tasks.start_soon(self._host.committer.run)
                tasks.start_soon(self._host.backups.run)
                tasks.start_soon(self._host.upgrader.run)
                tasks.start_soon(manage_port_replicas, self._host.tree, self._host.membership)
                tasks.start_soon(remove_replaced_hosts, self._directory)
                if self._claimed.plan.placement is not None:
                    tasks.start_soon(apply_placement, self._directory, self._claimed.plan.placement)
                await self._stop_requested.wait()
            if self.replacement is not None:
                # Until this returns, a `Down` request or a signal can still cancel the replacement.
                await control.drain()
            if self.replacement is None and (failure is None or not self._keep_on_failure):
                if failure is None:
                    notes = shutdown_warnings(self._directory, self._host.tree.config)
                    self._display.show_stopping(saves=self._host.tree.config.saves_on_shutdown, notes=notes)
                self._problems = await self._host.tree.stop(self._keeps_store)
            self._stopped.set()
            self._directory.control_socket.unlink(missing_ok=True)
            if self.replacement is None:
                await control.drain()
            tasks.cancel_scope.cancel()
        if self.replacement is not None:
            return []
        log.info("stopped")
        if failure is not None:
            raise failure
        self._display.show_stopped()
        if self._is_interrupted:
            raise KeyboardInterrupt
        return self._problems

    def _keeps_store(self, plan: NodePlan) -> bool:
        """Return whether the stop waits for a store that cannot save, and report that once. Blocks."""
        if self._unsaved_stores is None:
            return False
        if plan not in self._unsaved_stores:
            self._unsaved_stores.add(plan)
            problem = save_failure_message(self._directory, plan)
            text = f"{problem}; it keeps running until it has saved, or until a second signal"
            log.error("%s", text)
            self._display.show_unless_detached(text)
        return True

    async def _sync_settings(self) -> None:
        await self._host.may_sync_settings.wait()
        await self._host.settings_sync.run()

    async def _resume_change(self, change: Callable[[], Awaitable[None]]) -> None:
        """Resume a change that a previous supervisor started."""
        async with self._host.tree.change_lock:
            try:
                await change()
            except SupervisorError as exc:
                log.error("%s", exc)

    async def _wait_for_startup(self) -> StartError | None:
        """Wait until the cluster serves or a stop is requested. Return the error if startup fails."""
        try:
            problem = await self._host.startup.wait()
            await self._host.startup.wait_for_proxy()
            if self._host.tree.is_serving or problem or self._host.startup.awaited_hosts:
                await self._host.upgrader.attempt()
                self._host.is_serving = True
                await self._announce_startup(problem)
        except StartError as exc:
            return exc
        return None

    async def _announce_startup(self, problem: str) -> None:
        report, is_complete = await announce(
            self._claimed, self._host, self._display, problem, has_adopted=self._keep_on_failure
        )
        if self._lifeline is not None:
            line = json.dumps({"report": report.to_plain()}) + "\n"
            with contextlib.suppress(OSError):
                os.write(self._lifeline, line.encode())
        self._on_serving(is_complete)

    def _on_child_event(self, each: Child, event: ChildEvent) -> None:
        if not self._host.is_serving:
            self._host.startup.handle(each, event)
        if event is ChildEvent.SERVING:
            self._host.settings_sync.schedule_retry()
        self._display.show_event(
            each, event, lambda: self._host.startup.progress_report(self._host.reporter.cached_report())
        )

    async def _watch_signals(self, signals: AsyncIterator[int]) -> None:
        async for signum in signals:
            log.info("stopping on %s", signal.Signals(signum).name)
            if self.replacement is not None:
                # Cancel the replacement and stop the cluster instead.
                self.replacement = None
                continue
            # A signal is the normal way to stop a running cluster. During startup or shutdown it is an
            # interruption.
            self._is_interrupted = not self._host.is_serving or self._stop_requested.is_set()
            if self._stop_requested.is_set():
                # Second signal: kill all processes instead of waiting.
                self._host.tree.kill()
            self._stop_requested.set()

    async def _watch_lifeline(self, descriptor: int) -> None:
        while True:
            await trio.lowlevel.wait_readable(descriptor)
            try:
                data = os.read(descriptor, 1024)
            except OSError:
                data = b""
            if not data:
                log.info("stopping: the process that started this cluster has exited")
                self._stop_requested.set()
                return

    async def _handle_request(self, request: dict[str, Any]) -> dict[str, Any]:
        match request.get("t"):
            case "Ping":
                return {"t": "Done", "token": self._token, "is_coming_up": not self._host.is_serving}
            case "Status":
                return {"t": "Report", "report": (await self._host.report()).to_plain()}
            case "Findings":
                host = HostState(self._directory, self._host.tree.config, is_for_remote_reader=True)
                findings = await trio.to_thread.run_sync(
                    own_findings, host, self._host.reporter.cached_report(), limiter=self._check_threads
                )
                return {"t": "Done", "findings": [*map(to_plain, findings)]}
            case "GiveWay":
                return await self._handle_replace(ReexecCommand.from_plain(request))
            case "Wait":
                return await self._handle_wait(request.get("without_pids"))
            case "Down":
                log.info("stopping on request from the command line")
                self.replacement = None
                self._stop_requested.set()
                await self._stopped.wait()
                return {"t": "Done", "problems": self._problems}
            case _:
                return {"t": "Done", **await handle_request(self._host, request)}

    async def _handle_replace(self, replacement: ReexecCommand) -> dict[str, Any]:
        """Exit so that `replacement` can replace this supervisor. The bus and the nodes keep running."""
        async with self._host.tree.change_lock:
            if not self._host.is_serving or self._stop_requested.is_set():
                raise StartError("cannot replace the supervisor while the cluster is starting or stopping")
            log.info("replacing this supervisor with %s", replacement.words[0])
            self.replacement = replacement
            self._stop_requested.set()
        return {"t": "Done"}

    async def _handle_wait(self, without_pids: object) -> dict[str, Any]:
        if not isinstance(without_pids, list):
            raise InputError("without_pids must be a list")
        with trio.move_on_after(start_timeout_s(len(self._host.tree.config.nodes))) as scope:
            await self._host.tree.wait_serving(without_pids=without_pids)
        if scope.cancelled_caught:
            raise self._host.startup.startup_error()
        await self._host.startup.wait_for_replicas()
        return {"t": "Done"}

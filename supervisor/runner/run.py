"""The supervisor's main loop: its process tree, control socket, signal handling and user output."""

import contextlib
import json
import logging
import os
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from typing import Any

import attrs
import trio

from pycluster.cluster.wire import to_plain
from pycluster.runtime import clock
from pycluster.supervisor.changes.checks.exposure import exposure_warnings
from pycluster.supervisor.changes.checks.open_files import forwarder_capacities
from pycluster.supervisor.changes.checks.settings_validation import check_change
from pycluster.supervisor.changes.claim import DirectoryClaim
from pycluster.supervisor.changes.description.replicas import predict_replica_losses
from pycluster.supervisor.changes.initial_persistence import (
    POLL_INTERVAL_S,
    describe_write_failures,
    pending_files,
    poll_all,
)
from pycluster.supervisor.changes.joining import write_joined_state
from pycluster.supervisor.changes.options.backup_options import BackupOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import facts_among
from pycluster.supervisor.diagnostics.diagnosis import outage_warnings, own_findings
from pycluster.supervisor.diagnostics.hosts import shutdown_warnings
from pycluster.supervisor.diagnostics.outage import Outage
from pycluster.supervisor.directory.adoption import running_nodes
from pycluster.supervisor.directory.bus_state import recover_state
from pycluster.supervisor.duties.backup_scheduler import BackupScheduler
from pycluster.supervisor.duties.follower_manager import StartResult
from pycluster.supervisor.duties.follower_settings import FollowerSettings
from pycluster.supervisor.errors import InputError, StartError, SupervisorError
from pycluster.supervisor.monitoring.connections.control import ControlServer
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.report.report import ClusterReport
from pycluster.supervisor.processes.forker import Forker, ForkServerProcess
from pycluster.supervisor.processes.plain_sockets import PlainSockets
from pycluster.supervisor.runner.children import Child, ChildEvent
from pycluster.supervisor.runner.cluster_meet import meet
from pycluster.supervisor.runner.compression_sync import CompressionSync
from pycluster.supervisor.runner.declared_users import STARTUP_TIMEOUT_S, DeclaredUsers
from pycluster.supervisor.runner.described_host import DescribedHost
from pycluster.supervisor.runner.description_sync import DescriptionSync
from pycluster.supervisor.runner.display import Display
from pycluster.supervisor.runner.join_password import current_join_password
from pycluster.supervisor.runner.membership import Membership
from pycluster.supervisor.runner.placement_agent import PlacementAgent
from pycluster.supervisor.runner.port_changes import PortChanges
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.reconfiguration import Reconfiguration
from pycluster.supervisor.runner.replaced_hosts import remove_replaced_hosts
from pycluster.supervisor.runner.reporter import ClusterReporter
from pycluster.supervisor.runner.restarts import NodeRestarter
from pycluster.supervisor.runner.rolling_restart.reexec import ReexecCommand
from pycluster.supervisor.runner.secret_rotation import SecretRotation
from pycluster.supervisor.runner.settings_sync import APPLY_TIMEOUT_S, SettingsSync
from pycluster.supervisor.runner.shard_recreation import recreate_shards
from pycluster.supervisor.runner.startup_monitor import StartupMonitor, start_timeout_s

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
        self._tree = ProcessTree(directory, config, forker, self._on_child_event, sockets)
        self._restarter = NodeRestarter(directory, self._tree)
        self._membership = Membership(self._tree, self._rebalance_memory)
        self._startup = StartupMonitor(self._tree, self.report)
        self._stop_requested = trio.Event()
        self._serving = False
        self._check_threads = trio.CapacityLimiter(CHECK_THREADS_MAX)
        self._change_lock = trio.Lock()
        self._placement = PlacementAgent(directory, lambda: self._config, self._membership, self._change_lock)
        self._secrets = SecretRotation(self._tree, self._change_lock)
        self._users = DeclaredUsers(directory, lambda: self._config)
        self._settings_sync = SettingsSync(
            self._tree,
            claimed.applied.progress,
            self._restarter.restart_each,
            self._change_lock,
            self._users.record_change,
        )
        self._reporter = ClusterReporter(directory, self._tree, self._settings_sync)
        self._may_sync_settings = trio.Event()
        self._compression = CompressionSync(self._tree, self._settings_sync)
        self._port_changes = PortChanges(self._tree, self._settings_sync)
        self._backups = BackupScheduler(directory.path, lambda: self._config.cluster_id)
        self._reconfiguration = Reconfiguration(
            self._tree, self._membership, self._restarter, self._settings_sync, self._users, self._change_lock
        )
        host = DescribedHost(
            self._tree, self._membership, self._backups, self._reconfiguration, self._change_lock
        )
        self._description = DescriptionSync(self._tree, self._settings_sync, host, claimed.start_facts)
        self._stopped = trio.Event()
        self._problems: list[str] = []
        self._is_interrupted = False
        self._token = clock.new_token()
        self.replacement: ReexecCommand | None = None
        """The program that takes over the bus and the nodes after `run` returns; None if they were
        stopped.
        """

    @property
    def _config(self) -> ClusterConfig:
        return self._tree.config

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
            tasks.start_soon(self._tree.run)
            tasks.start_soon(self._sync_settings)
            if self._keep_on_failure:
                tasks.start_soon(self._resume_change, self._membership.complete_joins)
            failure = await self._wait_for_startup()
            if failure is None:
                tasks.start_soon(self._resume_change, self._membership.complete_removals)
                tasks.start_soon(self._restarter.restart_each, self._claimed.applied.to_restart)
                tasks.start_soon(self._secrets.rotate_weak_secrets)
                self._may_sync_settings.set()
                tasks.start_soon(self._users.commit)
                tasks.start_soon(self._description.run)
                tasks.start_soon(self._compression.run)
                tasks.start_soon(self._backups.run)
                tasks.start_soon(self._placement.start_port_replicas)
                tasks.start_soon(remove_replaced_hosts, self._directory)
                if self._claimed.placement is not None:
                    tasks.start_soon(self._placement.apply, self._claimed.placement)
                await self._stop_requested.wait()
            if self.replacement is not None:
                # Until this returns, a `Down` request or a signal can still cancel the replacement.
                await control.drain()
            if self.replacement is None and (failure is None or not self._keep_on_failure):
                if failure is None:
                    notes = shutdown_warnings(self._directory, self._config)
                    self._display.show_stopping(saves=self._config.saves_on_shutdown, notes=notes)
                self._problems = await self._tree.stop()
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

    async def _sync_settings(self) -> None:
        await self._may_sync_settings.wait()
        await self._settings_sync.run()

    async def _resume_change(self, change: Callable[[], Awaitable[None]]) -> None:
        """Resume a change that a previous supervisor started."""
        async with self._change_lock:
            try:
                await change()
            except SupervisorError as exc:
                log.error("%s", exc)

    async def _wait_for_startup(self) -> StartError | None:
        """Wait until the cluster serves or a stop is requested. Return the error if startup fails."""
        try:
            problem = await self._startup.wait(self._stop_requested)
            await self._startup.wait_for_proxy(self._stop_requested)
            if self._tree.is_serving or problem or self._startup.awaited_hosts:
                self._serving = True
                await self._announce_startup(problem)
        except StartError as exc:
            return exc
        return None

    async def _announce_startup(self, problem: str) -> None:
        for note in await trio.to_thread.run_sync(exposure_warnings, self._directory, self._config):
            log.warning("%s", note)
        files = self._claimed.initial_files
        while (pending := pending_files(files.values())) and not self._stop_requested.is_set():
            await trio.to_thread.run_sync(poll_all, pending)
            await trio.sleep(POLL_INTERVAL_S)
        unwritten = describe_write_failures(self._directory, files)
        for line in unwritten:
            log.error("%s", line)
        if not (self._keep_on_failure or problem or self._startup.awaited_hosts):
            # The nodes already serve clients, so changes of settings must not wait for the replicas.
            self._may_sync_settings.set()
            await self._commit_users()
            await self._startup.wait_for_replicas(self._stop_requested)
        await self._startup.wait_for_lease(self._stop_requested)
        await self._commit_users()
        forwarders = await trio.to_thread.run_sync(forwarder_capacities, self._directory, self._config)
        report = await self.report()
        if self._startup.awaited_hosts:
            report = Outage(self._startup.awaited_hosts).applied_to(report)
        self._display.show_ready(
            report,
            problem=problem,
            awaited_hosts=self._startup.awaited_hosts,
            unwritten=unwritten,
            forwarders=forwarders,
        )
        if not (self._startup.awaited_hosts or self._stop_requested.is_set()):
            for line in await trio.to_thread.run_sync(
                outage_warnings, HostState(self._directory, self._config)
            ):
                self._display.show_note(line)
        if warning := self._users.warning(self._claimed.named_users):
            log.warning("%s", warning)
            self._display.show_note(f"password  NOT changed: {warning}")
        follower = await self._start_follower()
        if self._lifeline is not None:
            line = json.dumps({"report": report.to_plain()}) + "\n"
            with contextlib.suppress(OSError):
                os.write(self._lifeline, line.encode())
        has_failed = self._claimed.applied.settings_rejected or follower.has_failed
        self._on_serving(not (unwritten or has_failed or report.password_problem))

    async def _commit_users(self) -> None:
        """Wait for a limited time until the users that this start has changed are in effect on all hosts."""
        if self._users.has_pending and not (self._startup.awaited_hosts or self._stop_requested.is_set()):
            self._may_sync_settings.set()
            with trio.move_on_after(STARTUP_TIMEOUT_S):
                await self._users.commit()

    async def _start_follower(self) -> StartResult:
        """Start this host's follower, if it has one, and show the result. A stop request ends the wait."""
        result = StartResult()
        async with trio.open_nursery() as tasks:

            async def cancel_on_stop() -> None:
                await self._stop_requested.wait()
                tasks.cancel_scope.cancel()

            tasks.start_soon(cancel_on_stop)
            result = await self._tree.follower.reload()
            tasks.cancel_scope.cancel()
        if result.message:
            self._display.show_note(result.message)
        return result

    def _on_child_event(self, each: Child, event: ChildEvent) -> None:
        if not self._serving:
            self._startup.handle(each, event)
        if event is ChildEvent.SERVING:
            self._settings_sync.schedule_retry()
        self._display.show_event(
            each, event, lambda: self._startup.progress_report(self._reporter.cached_report())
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
            self._is_interrupted = not self._serving or self._stop_requested.is_set()
            if self._stop_requested.is_set():
                # Second signal: kill all processes instead of waiting.
                self._tree.kill()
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
                return {
                    "t": "Done",
                    "token": self._token,
                    "is_coming_up": not self._serving,
                    "runs_followers": True,
                    "recreates_shards": True,
                }
            case "Status":
                return {"t": "Report", "report": (await self.report()).to_plain()}
            case "Findings":
                host = HostState(self._directory, self._config)
                findings = await trio.to_thread.run_sync(
                    own_findings, host, self._reporter.cached_report(), limiter=self._check_threads
                )
                return {"t": "Done", "findings": [*map(to_plain, findings)]}
            case "Restart":
                if not request.get("force"):
                    await self._compression.wait_committed()
                problem = await self._restarter.restart(
                    str(request.get("node")),
                    is_forced=bool(request.get("force")),
                    needs_quorum=bool(request.get("needs_quorum")),
                )
                return {"t": "Done", "problem": problem}
            case "RestartBus":
                async with self._change_lock:
                    if problems := await self._tree.restart_bus_with_timeout():
                        raise StartError(problems[0])
                return {"t": "Done"}
            case "RestartProxy":
                async with self._change_lock:
                    if problems := await self._tree.proxy.restart():
                        raise StartError(problems[0])
                return {"t": "Done"}
            case "ReloadFollower":
                result = await self._tree.follower.reload(restarts=bool(request.get("restarts")))
                return {"t": "Done", **attrs.asdict(result)}
            case "ChangeFollower":
                return await self._description.change(partial(self._change_follower, request), request)
            case "ChangeDescription":
                return await self._description.change(None, request)
            case "GiveWay":
                return await self._handle_replace(ReexecCommand.from_plain(request))
            case "Wait":
                return await self._handle_wait(request.get("without_pids"))
            case "Configure":
                try:
                    return await self._description.change(
                        partial(self._reconfiguration.configure, request), request
                    )
                finally:
                    self._compression.recheck()
            case "TrySettings":
                given, unset = request["given"], request["taken_back"]
                is_forced = bool(request.get("is_forced"))
                check = partial(
                    check_change, self._directory, self._config, given, unset, is_forced=is_forced
                )
                if facts := facts_among(given):
                    check = partial(predict_replica_losses, self._directory, self._config, facts)
                return {"t": "Done", "losses": await trio.to_thread.run_sync(check)}
            case "AwaitSettings" if request.get("wants_report"):
                report = await self._settings_sync.report(request["since"], self._description.problem)
                return {
                    "t": "Done",
                    "report": to_plain(report),
                    "is_refused": bool(self._settings_sync.failure),
                }
            case "AwaitSettings":
                return await self._await_settings(request["since"])
            case "SetPortSettings" | "SetUser" | "DeleteUsers":
                return {"t": "Done", **await self._port_changes.commit(request)}
            case "ConfirmPortChange":
                await self._port_changes.confirm(request)
                return {"t": "Done"}
            case "ScheduleBackups":
                return await self._description.change(partial(self._schedule_backups, request), request)
            case "AddNodes":
                async with self._change_lock:
                    return await self._membership.handle_add(request)
            case "RemoveNode":
                async with self._change_lock:
                    return await self._membership.handle_remove(request)
            case "Meet":
                return await self._meet(str(request["host"]), int(request["bus_port"]))
            case "GuestPassword":
                address = str(request["address"])
                password = await trio.to_thread.run_sync(current_join_password, self._config, address)
                return {"t": "Done", "password": password}
            case "Recover":
                return await self._recover([str(each) for each in request["lost"]])
            case "RecreateShards":
                async with self._change_lock:
                    await recreate_shards(self._tree, self._membership, str(request["restore_command"]))
                return {"t": "Done"}
            case "Down":
                log.info("stopping on request from the command line")
                self.replacement = None
                self._stop_requested.set()
                await self._stopped.wait()
                return {"t": "Done", "problems": self._problems}
            case other:
                raise InputError(f"unknown request {other!r}")

    async def _await_settings(self, since: int) -> dict[str, Any]:
        """Reply once this host has applied the settings and the description after version `since`."""
        deadline_s = trio.current_time() + APPLY_TIMEOUT_S
        problem, is_refused = await self._settings_sync.wait_applied(since)
        if not problem:
            problem = "it will apply the change as soon as it can"
            with trio.move_on_at(deadline_s):
                problem = await self._description.wait_applied(since)
                is_refused = bool(problem)
        return {"t": "Done", "problem": problem, "is_refused": is_refused}

    async def _change_follower(self, request: dict[str, Any]) -> dict[str, Any]:
        settings = FollowerSettings.from_plain(request["settings"]) if request["settings"] else None
        result = await self._tree.follower.change(settings)
        is_reverted = FollowerSettings.load(self._directory) != settings
        return {"t": "Done", **attrs.asdict(result), "is_reverted": is_reverted}

    async def _schedule_backups(self, request: dict[str, Any]) -> dict[str, Any]:
        wanted = BackupOptions(request["folder"], request["every"], request["keep"])
        self._backups.set_schedule(wanted.applied_to(self._directory))
        return {"t": "Done"}

    async def _handle_replace(self, replacement: ReexecCommand) -> dict[str, Any]:
        """Exit so that `replacement` can replace this supervisor. The bus and the nodes keep running."""
        async with self._change_lock:
            if not self._serving or self._stop_requested.is_set():
                raise StartError("cannot replace the supervisor while the cluster is starting or stopping")
            log.info("replacing this supervisor with %s", replacement.words[0])
            self.replacement = replacement
            self._stop_requested.set()
        return {"t": "Done"}

    async def _meet(self, host: str, bus_port: int) -> dict[str, Any]:
        """Join this host's nodes to the cluster whose bus is at this address."""
        async with self._change_lock:
            accepted = await trio.to_thread.run_sync(meet, self._directory, self._config, host, bus_port)
            if accepted is not None:
                after = accepted.config
                log.info("joining cluster %.8s at %s:%d", after.cluster_id, host, bus_port)
                prepare = partial(
                    write_joined_state, self._directory, after, accepted.cluster_map, accepted.host_id
                )
                await self._secrets.switch_to(after, prepare)
        return {"t": "Done"}

    async def _recover(self, lost: Sequence[str]) -> dict[str, Any]:
        """Drop the `lost` hosts, so that this host has a quorum by itself."""
        async with self._change_lock:
            log.warning("forcing a quorum on this host alone, without %s", ", ".join(lost))
            if problems := await self._tree.restart_bus_with_timeout(
                partial(recover_state, self._directory, lost)
            ):
                raise StartError(problems[0])
        return {"t": "Done"}

    async def _rebalance_memory(self, before: ClusterConfig) -> None:
        """Redistribute `--cache` after nodes were added or removed. `before` is the previous config."""
        if not before.cache:
            return
        outcome = await self._settings_sync.apply_to_nodes(before, self._config)
        for problem in outcome.problems:
            log.warning("%s", problem)

    async def _handle_wait(self, without_pids: object) -> dict[str, Any]:
        if not isinstance(without_pids, list):
            raise InputError("without_pids must be a list")
        with trio.move_on_after(start_timeout_s(len(self._config.nodes))) as scope:
            await self._tree.wait_serving(without_pids=without_pids)
        if scope.cancelled_caught:
            raise self._startup.startup_error()
        await self._startup.wait_for_replicas(self._stop_requested)
        return {"t": "Done"}

    async def report(self) -> ClusterReport:
        """Return a report on the current state of the cluster."""
        report = await self._reporter.report(measures_usage=self._serving)
        return attrs.evolve(
            report, password_problem=self._users.problem, description_problem=self._description.problem
        )

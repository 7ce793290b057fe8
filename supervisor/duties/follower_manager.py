"""Supervises this host's PostgreSQL follower, which runs as `pycluster follow`."""

import logging
import math
import socket
import sys
from hashlib import sha256
from typing import Any

import attrs
import trio

from pycluster.runtime.files import replace_file
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import lock_holder
from pycluster.supervisor.duties.follower_reports import (
    FAILED,
    FOLLOWING,
    REPORTS_KEY,
    STANDBY,
    FollowerReport,
    delete_reports,
    read_reports,
    report_holders,
)
from pycluster.supervisor.duties.follower_settings import (
    FollowerSettings,
    configuration_error,
    store_settings,
)
from pycluster.supervisor.errors import StartError, SupervisorError
from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.connections.probe import execute
from pycluster.supervisor.monitoring.sample import NodeState
from pycluster.supervisor.processes.fork_requests import fork_request
from pycluster.supervisor.processes.forker import Forker
from pycluster.supervisor.processes.helper import HelperManager
from pycluster.supervisor.processes.log_tail import log_size, logged_errors
from pycluster.supervisor.processes.process import describe_exit_status

log = logging.getLogger(__name__)

STATUS_FAILED, STATUS_CONFIGURATION_ERROR = 1, 2
START_TIMEOUT_S = 60.0
"""How long `up` waits for a new follower's first result."""
REPLACE_TIMEOUT_S = 45.0
"""How long a new follower has to take over from its predecessor. `up` must still be waiting by then."""
START_POLL_INTERVAL_S = 0.1
FAILURE_GRACE_S = 1.0
"""A follower that reports a failure may be about to recover, or to exit with a configuration error."""
PROBE_INTERVAL_S = 2.0
STUCK_AFTER_S = 300.0
"""A follower with this lag is replaced. The cache is bypassed anyway, and a new follower has no backlog."""


@attrs.frozen
class StartResult:
    """A message about a follower's start, which is empty if this host has no follower.

    `has_failed` means that the new follower has failed, or cannot start.
    """

    message: str = ""
    has_failed: bool = False


class FollowerManager(HelperManager):
    """Runs the follower that `follower.json` describes. A working one runs until its successor follows."""

    def __init__(self, directory: ClusterDirectory, forker: Forker) -> None:
        super().__init__("follower", directory, directory.follower_pid_file, forker)
        self._settings: FollowerSettings | None = None
        self._may_run = trio.Event()
        self._to_restart: ProcessIdentity | None = None
        self._reload_lock, self._error_lock = trio.Lock(), trio.Lock()
        self._is_replacing = False
        self._previous_settings: FollowerSettings | None = None
        """The settings to restore if the follower with the new settings fails."""
        self._kept: tuple[ProcessIdentity, dict[str, Any] | None] | None = None
        """The follower whose successor has failed, and the request for which it stays in place."""
        self._rejection = ""
        """The message about that failure."""
        self._log_offset = log_size(directory.follower_log)
        self._probe_due_s, self._was_responsive = 0.0, True

    async def run(self) -> None:
        """Keep the follower running from the first `reload` on, which is when the cluster serves."""
        await self._may_run.wait()
        if predecessor := lock_holder(self._directory.old_follower_pid_file):
            # The previous supervisor has exited during a replacement, which starts again.
            await self._reinstate(predecessor, lock_holder(self._record_file))
        await super().run()

    async def stop(self) -> None:
        """Stop the follower and any predecessor, even if neither has been adopted yet."""
        await super().stop()
        for record in (self._record_file, self._directory.old_follower_pid_file):
            if identity := lock_holder(record):
                await self._terminate(identity)

    async def reload(self, *, restarts: bool = False) -> StartResult:
        """Apply the stored settings, and wait for the result. `restarts` replaces even a current follower."""
        async with self._reload_lock:
            await self._wait_for_replacement()
            try:
                settings = FollowerSettings.load(self._directory)
            except SupervisorError as exc:
                return StartResult(f"the follower cannot start: {exc}", has_failed=True)
            return await self._apply(settings, restarts=restarts)

    async def change(self, settings: FollowerSettings | None) -> StartResult:
        """Store and apply settings, and wait for the result. None stops following.

        The previous settings are restored if their follower is working and the new follower fails.

        Raises:
            SupervisorError: the settings cannot be stored.
        """
        async with self._reload_lock:
            await self._wait_for_replacement()
            # A replacement may start during the write, and must not restore older settings.
            self._previous_settings = None
            await trio.to_thread.run_sync(store_settings, self._directory, settings)
            await self._wait_for_replacement()
            return await self._apply(settings)

    async def _wait_for_replacement(self) -> None:
        while self._is_replacing:  # noqa: ASYNC110
            await trio.sleep(START_POLL_INTERVAL_S)

    async def _apply(self, settings: FollowerSettings | None, *, restarts: bool = False) -> StartResult:
        assert self._config is not None, "the process tree applies the config first"
        self._previous_settings, self._settings = self._settings, settings
        self._kept, self._rejection = None, ""
        self._log_offset = log_size(self._directory.follower_log)
        self._to_restart = self.identity if restarts else None
        self.apply_config(self._config)
        self._may_run.set()
        await self._update_error("")
        if self._settings and not self._config.sharded_nodes:
            return StartResult("this host has no sharded nodes, so it runs no follower", has_failed=True)
        with trio.move_on_after(START_TIMEOUT_S):
            return await self._wait_for_result()
        return StartResult("the follower is not following yet; check with `status`")

    async def _wait_for_result(self) -> StartResult:
        while (request := self._current_request()) or self.identity:
            if self._rejection:
                return StartResult(self._rejection, has_failed=True)
            if request and (error := configuration_error(self._directory)):
                prefix = "the cache is serving, but the follower cannot start until this is fixed"
                return StartResult(f"{prefix}:\n{error}", has_failed=True)
            # During a replacement, `identity` is the predecessor, but the pid record is the successor's.
            identity = None if self._is_replacing else self.identity
            is_current = request and identity and not self._is_outdated(request)
            if identity and is_current and (report := await self._wait_for_report(identity)):
                if report.state == FOLLOWING:
                    return StartResult(
                        "\n".join([f"following the database {report.database}", *report.notes])
                    )
                message = f"the follower is not following yet, and keeps trying: {report.detail}"
                return StartResult(message, has_failed=report.state == FAILED)
            await trio.sleep(START_POLL_INTERVAL_S)
        return StartResult()

    async def _wait_for_report(self, identity: ProcessIdentity) -> FollowerReport | None:
        """Wait until a follower has finished starting, and return its report. Return None if it exits."""
        failed_after_s = math.inf
        while identity.is_alive():
            try:
                report = await trio.to_thread.run_sync(self._read_report, identity, abandon_on_cancel=True)
            except (ProbeError, SupervisorError) as exc:
                log.debug("cannot read the follower's report: %s", exc)
                report = None
            if report and report.state == FAILED and trio.current_time() < failed_after_s:
                failed_after_s = min(failed_after_s, trio.current_time() + FAILURE_GRACE_S)
            elif report and (report.state == FOLLOWING or report.detail) and identity.is_alive():
                return report
            await trio.sleep(START_POLL_INTERVAL_S)
        return None

    def _fork_request(self, config: ClusterConfig) -> dict[str, Any] | None:
        if (settings := self._settings) is None or not config.sharded_nodes:
            return None
        args = [
            *(sys.executable, "-m", "pycluster.supervisor", "follow", f"--dir={self._directory.path}"),
            *(f"--name={settings.name}", f"--log-format={config.log_format}"),
            f"--log-file={self._directory.follower_log}",
            *(f"--table={table}" for table in settings.tables),
            *(f"--schema={schema}" for schema in settings.schemas),
        ]
        # Unlike its command line, a process's environment is visible only to its own user.
        environment = {
            "PYCLUSTER_FOLLOW_DSN": settings.dsn,
            "PYCLUSTER_FOLLOW_REPLICAS": "\n".join(settings.replicas),
        }
        # The follower reads the cluster's address, secret and TLS settings only at its start.
        tls = sorted(each for each in config.settings.items() if each[0].startswith("tls-"))
        inputs = (attrs.astuple(settings), config.host, config.secret, tls, config.log_format)
        fields = {"digest": sha256(ascii(inputs).encode()).hexdigest()}
        spec = {"args": args, "environment": environment}
        return fork_request("follower", self._directory.follower_log, self._record_file, fields, spec)

    def _is_outdated(self, request: dict[str, Any]) -> bool:
        if (self.identity, request) == self._kept:
            return False
        return self.identity == self._to_restart or super()._is_outdated(request)

    async def _replace(
        self, outdated: ProcessIdentity, request: dict[str, Any] | None
    ) -> ProcessIdentity | None:
        """Let the two followers overlap, so that no change is missed and the cached values stay valid."""
        if request is None:
            return await super()._replace(outdated, request)
        self._is_replacing = True
        try:
            successor, error = await self._start_successor(outdated, request)
            if error and not self._is_stopping and await self._is_working(outdated):
                await self._reinstate(outdated, successor)
                if successor:
                    await trio.to_thread.run_sync(self._delete_reports, successor)
                await self._reject(outdated, error)
                return outdated
            self._previous_settings = None
            await self._terminate(outdated)
            if successor and self._is_stopping:
                await self._terminate(successor)
            await self._update_error("" if successor and successor.is_alive() else error)
            return successor
        finally:
            self._is_replacing = False

    async def _start_successor(
        self, outdated: ProcessIdentity, request: dict[str, Any]
    ) -> tuple[ProcessIdentity | None, str]:
        """Start a second follower. Return it if it has started, and the reason if it is not working."""
        try:
            # The predecessor's lock moves with the file.
            await trio.Path(self._record_file).rename(self._directory.old_follower_pid_file)
            self._log_offset = log_size(self._directory.follower_log)
            successor = await self._forker.fork(request)
        except (OSError, StartError) as exc:
            return None, str(exc)
        log.info("follower started, pid %d, to replace pid %d", successor.pid, outdated.pid)
        error = f"no report within {REPLACE_TIMEOUT_S:.0f} s"
        with trio.move_on_after(0 if self._is_stopping else REPLACE_TIMEOUT_S):
            while report := await self._wait_for_report(successor):
                if report.state in (FOLLOWING, STANDBY):
                    return successor, ""
                error = report.detail
                if report.state == FAILED:
                    break
                await trio.sleep(START_POLL_INTERVAL_S)
        if successor.is_alive():
            return successor, error
        return successor, self._exit_error(await self._forker.exit_status(successor.pid))

    async def _is_working(self, identity: ProcessIdentity) -> bool:
        """Whether a follower is following or on standby. If that is unknown, it counts as working."""
        try:
            report = await trio.to_thread.run_sync(self._read_report, identity, abandon_on_cancel=True)
        except (ProbeError, SupervisorError) as exc:
            log.debug("cannot read the follower's report: %s", exc)
            return identity.is_alive()
        return report is not None and report.state in (FOLLOWING, STANDBY) and identity.is_alive()

    async def _reinstate(self, predecessor: ProcessIdentity, successor: ProcessIdentity | None) -> None:
        """Stop the successor, and move the predecessor's pid record back."""
        if successor:
            await self._terminate(successor)
        try:
            if lock_holder(self._directory.old_follower_pid_file):
                await trio.Path(self._directory.old_follower_pid_file).rename(self._record_file)
        except OSError as exc:
            log.error("cannot restore %s, so the previous follower stops: %s", self._record_file, exc)
            await self._terminate(predecessor)

    async def _reject(self, kept: ProcessIdentity, error: str) -> None:
        """Restore the previous settings after a successor has failed, and do not try it again."""
        outcome = "the previous follower keeps running"
        if self._previous_settings not in (None, self._settings):
            try:
                await trio.to_thread.run_sync(store_settings, self._directory, self._previous_settings)
            except SupervisorError as exc:
                outcome += f", but its options are not restored ({exc})"
            else:
                self._settings = self._previous_settings
                outcome += " and the options are unchanged"
        self._kept, self._to_restart = (kept, self._current_request()), None
        self._rejection = f"the new follower has failed, so {outcome}:\n{error}"
        log.warning("%s", " ".join(self._rejection.splitlines()))

    async def _handle_exit(self, status: int | None) -> None:
        error, request = self._exit_error(status), self._current_request()
        # The error of a follower with earlier settings says nothing about the current settings.
        is_current = request is not None and not super()._is_outdated(request)
        has_failed = is_current and status in (STATUS_FAILED, STATUS_CONFIGURATION_ERROR)
        await self._update_error(error if has_failed else "")

    def _exit_error(self, status: int | None) -> str:
        """Return the error that a follower has logged before its exit."""
        path = self._directory.follower_log
        error = logged_errors(path, since_bytes=self._log_offset)
        self._log_offset = log_size(path)
        return error or f"the process exited ({describe_exit_status(status)}); see {path}"

    async def _update_error(self, error: str) -> None:
        """Run `_store_error` in a thread, in the order of the calls, even if the caller is cancelled."""
        with trio.CancelScope(shield=True):
            async with self._error_lock:
                await trio.to_thread.run_sync(self._store_error, error)

    def _store_error(self, error: str) -> None:
        path = self._directory.follower_error_file
        try:
            if error:
                replace_file(path, error.encode(), mode=0o600)
            else:
                path.unlink(missing_ok=True)
        except OSError as exc:
            log.error("cannot update %s: %s", path, exc)

    async def _is_responsive(self, identity: ProcessIdentity) -> bool:
        """A follower hangs if it has stopped reporting although the cluster accepts writes, or is stuck."""
        if trio.current_time() >= self._probe_due_s:
            self._was_responsive = await trio.to_thread.run_sync(
                self._is_reporting, identity, abandon_on_cancel=True
            )
            self._probe_due_s = trio.current_time() + PROBE_INTERVAL_S
        return self._was_responsive

    def _is_reporting(self, identity: ProcessIdentity) -> bool:
        try:
            if (report := self._read_report(identity)) is not None:
                if report.state in (FOLLOWING, STANDBY):
                    self._store_error("")
                elif self._kept and self._kept[0] == identity:
                    return False  # It was kept only because it worked, and its settings may be outdated.
                return report.state != FOLLOWING or (report.lag_s or 0) < STUCK_AFTER_S
            # This changes nothing, but fails like any write if the memory or the disk is full.
            [reply] = execute(self._report_holder().target, [("SET", f"{{{REPORTS_KEY}}}:absent", "", "XX")])
        except (ProbeError, SupervisorError, OSError) as exc:
            log.debug("cannot check the follower: %s", exc)
            return True
        return reply is not None

    def _read_report(self, identity: ProcessIdentity) -> FollowerReport | None:
        """Return a process's report if it is recent. Blocks. Raises `ProbeError` or `SupervisorError`."""
        process = (socket.gethostname(), identity.pid)
        reports = read_reports(self._report_holder())
        return next((each for each in reports if each.is_alive and (each.host, each.pid) == process), None)

    def _delete_reports(self, identity: ProcessIdentity) -> None:
        """Under a new name, a rejected follower's report would show a database that is down. Blocks."""
        try:
            delete_reports(self._report_holder(), socket.gethostname(), identity.pid)
        except (ProbeError, SupervisorError) as exc:
            log.warning("cannot delete the report of the follower with pid %d: %s", identity.pid, exc)

    def _report_holder(self) -> NodeState[Any]:
        assert self._config is not None, "the process tree applies the config first"
        for node in report_holders(self._config, load_cluster_map(self._directory)):
            if not node.plan.plain_port:
                return node
        raise ProbeError(f"no shard owns the slot of {REPORTS_KEY}")

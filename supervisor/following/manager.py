"""Supervises this host's PostgreSQL follower, which runs as `pycluster follow`."""

import logging
import socket
import sys
from hashlib import sha256
from typing import Any

import attrs
import trio

from pycluster.runtime.files import replace_file
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.connections.exchange import ProbeError
from pycluster.supervisor.connections.probe import execute
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import lock_holder
from pycluster.supervisor.errors import StartError, SupervisorError
from pycluster.supervisor.following.reports import (
    FAILED,
    FOLLOWING,
    REPORTS_KEY,
    STANDBY,
    FollowerReport,
    read_reports,
    report_holders,
)
from pycluster.supervisor.following.settings import FollowerSettings, configuration_error
from pycluster.supervisor.processes.forker import Forker
from pycluster.supervisor.processes.helper import HelperManager
from pycluster.supervisor.processes.log_tail import log_size, unformatted_output
from pycluster.supervisor.state.sample import NodeState

log = logging.getLogger(__name__)

STATUS_CONFIGURATION_ERROR = 2
START_TIMEOUT_S = 60.0
"""How long `up` waits for a new follower's first result, and how long its predecessor keeps running."""
START_POLL_INTERVAL_S = 0.1
EXIT_AFTER_FAILURE_S = 1.0
"""A follower that reports a failure may be about to exit with a configuration error."""
PROBE_INTERVAL_S = 2.0
STUCK_AFTER_S = 300.0
"""A follower with this lag is replaced. The cache is bypassed anyway, and a new follower has no backlog."""


@attrs.frozen
class StartResult:
    """A message about a follower's start, which is empty if this host has no follower.

    `has_failed` means that the user must fix its configuration.
    """

    message: str = ""
    has_failed: bool = False


class FollowerManager(HelperManager):
    """Runs the follower that `follower.json` describes. A replacement starts before its predecessor stops."""

    def __init__(self, directory: ClusterDirectory, forker: Forker) -> None:
        super().__init__("follower", directory.follower_pid_file, forker)
        self._directory = directory
        self._settings: FollowerSettings | None = None
        self._may_run = trio.Event()
        self._to_restart: ProcessIdentity | None = None
        self._log_offset = log_size(directory.follower_log)
        self._probe_due_s, self._was_responsive = 0.0, True

    async def run(self) -> None:
        """Keep the follower running from the first `reload` on, which is when the cluster serves."""
        await self._may_run.wait()
        if predecessor := lock_holder(self._directory.old_follower_pid_file):
            await self._terminate(predecessor)
        await super().run()

    async def stop(self) -> None:
        """Stop the follower and any predecessor, even if neither has been adopted yet."""
        await super().stop()
        for record in (self._record_file, self._directory.old_follower_pid_file):
            if identity := lock_holder(record):
                await self._terminate(identity)

    async def reload(self, *, restarts: bool = False) -> StartResult:
        """Apply the stored settings, and wait for the result. `restarts` replaces even a current follower."""
        assert self._config is not None, "the process tree applies the config first"
        try:
            self._settings = FollowerSettings.load(self._directory)
        except SupervisorError as exc:
            return StartResult(f"the follower cannot start: {exc}", has_failed=True)
        self._store_error("")
        self._to_restart = self.identity if restarts else None
        self.apply_config(self._config)
        self._may_run.set()
        if self._settings and not self._config.sharded_nodes:
            return StartResult("this host has no sharded nodes, so it runs no follower", has_failed=True)
        with trio.move_on_after(START_TIMEOUT_S):
            return await self._wait_for_result()
        return StartResult("the follower is not following yet; check with `status`")

    async def _wait_for_result(self) -> StartResult:
        while self._config and ((request := self._fork_request(self._config)) or self.identity):
            if error := configuration_error(self._directory):
                prefix = "the cache is serving, but the follower cannot start until this is fixed"
                return StartResult(f"{prefix}:\n{error}", has_failed=True)
            identity = self.identity
            is_current = request and identity and not self._is_outdated(request)
            if identity and is_current and (report := await self._wait_for_report(identity)):
                if report.state == FOLLOWING:
                    return StartResult(f"following the database {report.database}")
                return StartResult(f"the follower is not following yet, and keeps trying: {report.detail}")
            await trio.sleep(START_POLL_INTERVAL_S)
        return StartResult()

    async def _wait_for_report(self, identity: ProcessIdentity) -> FollowerReport | None:
        """Wait until a follower has finished starting, and return its report. Return None if it exits."""
        while identity.is_alive():
            try:
                report = await trio.to_thread.run_sync(self._read_report, identity, abandon_on_cancel=True)
            except (ProbeError, SupervisorError) as exc:
                log.debug("cannot read the follower's report: %s", exc)
                report = None
            if report and report.state == FAILED:
                await trio.sleep(EXIT_AFTER_FAILURE_S)
            is_waiting = report and report.detail  # for PostgreSQL, or as a standby
            if report and (report.state == FOLLOWING or is_waiting) and identity.is_alive():
                return report
            await trio.sleep(START_POLL_INTERVAL_S)
        return None

    def _fork_request(self, config: ClusterConfig) -> dict[str, Any] | None:
        if (settings := self._settings) is None or not config.sharded_nodes:
            return None
        args = [
            *(sys.executable, "-m", "pycluster.supervisor", "follow", f"--dir={self._directory.path}"),
            *(f"--name={settings.name}", f"--log-format={config.log_format}"),
            *(f"--table={table}" for table in settings.tables),
        ]
        # Unlike its command line, a process's environment is visible only to its own user.
        environment = {
            "PYCLUSTER_FOLLOW_DSN": settings.dsn,
            "PYCLUSTER_FOLLOW_REPLICAS": "\n".join(settings.replicas),
        }
        # The follower reads the cluster's address, secret and TLS settings only at its start.
        tls = sorted(each for each in config.settings.items() if each[0].startswith("tls-"))
        inputs = (attrs.astuple(settings), config.host, config.secret, tls, config.log_format)
        return {
            "kind": "follower",
            "name": "follower",
            "cores": (),
            "log": str(self._directory.follower_log),
            "record": str(self._record_file),
            "fields": {"digest": sha256(ascii(inputs).encode()).hexdigest()},
            "spec": {"args": args, "environment": environment},
        }

    def _is_outdated(self, request: dict[str, Any]) -> bool:
        return self.identity == self._to_restart or super()._is_outdated(request)

    async def _replace(
        self, outdated: ProcessIdentity, request: dict[str, Any] | None
    ) -> ProcessIdentity | None:
        """Let the two followers overlap, so that no change is missed and the cached values stay valid."""
        successor = None
        if request is not None:
            try:
                # The predecessor's lock moves with the file.
                self._record_file.rename(self._directory.old_follower_pid_file)
                self._log_offset = log_size(self._directory.follower_log)
                successor = await self._forker.fork(request)
            except (OSError, StartError) as exc:
                log.error("cannot start a follower before stopping its predecessor: %s", exc)
            else:
                log.info("follower started, pid %d, to replace pid %d", successor.pid, outdated.pid)
                with trio.move_on_after(0 if self._is_stopping else START_TIMEOUT_S):
                    await self._wait_for_report(successor)
                if not successor.is_alive():
                    self._handle_exit(await self._forker.exit_status(successor.pid))
        await self._terminate(outdated)
        if successor and self._is_stopping:
            await self._terminate(successor)
        return successor

    def _handle_exit(self, status: int | None) -> None:
        path = self._directory.follower_log
        error = unformatted_output(path, since_bytes=self._log_offset) or f"see {path}"
        self._store_error(error.removeprefix("pycluster: ") if status == STATUS_CONFIGURATION_ERROR else "")
        self._log_offset = log_size(path)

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

    def _report_holder(self) -> NodeState[Any]:
        assert self._config is not None, "the process tree applies the config first"
        for node in report_holders(self._config, load_cluster_map(self._directory)):
            if not node.plan.plain_port:
                return node
        raise ProbeError(f"no shard owns the slot of {REPORTS_KEY}")

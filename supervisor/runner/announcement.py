"""Completes a start whose nodes are serving, and shows its result."""

import logging

import attrs
import trio

from pycluster.supervisor.changes.checks.exposure import exposure_warnings
from pycluster.supervisor.changes.checks.open_files import forwarder_capacities
from pycluster.supervisor.changes.initial_persistence import (
    POLL_INTERVAL_S,
    describe_write_failures,
    pending_files,
    poll_all,
)
from pycluster.supervisor.changes.launch import DirectoryClaim
from pycluster.supervisor.diagnostics.diagnosis import outage_warnings
from pycluster.supervisor.diagnostics.outage import Outage
from pycluster.supervisor.duties.follower_manager import StartResult
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.report.report import ClusterReport
from pycluster.supervisor.runner.display import Display
from pycluster.supervisor.runner.services import Services

log = logging.getLogger(__name__)

USERS_TIMEOUT_S = 8.0
"""How long a start waits for the commit of its users. The supervisor continues to try afterwards."""


@attrs.frozen
class Announcement:
    """Waits for the files, users, replicas and follower of a start. A stop request ends the waits."""

    _claimed: DirectoryClaim
    _host: Services
    _display: Display
    _stop_requested: trio.Event

    async def show(self, problem: str, *, has_adopted: bool) -> tuple[ClusterReport, bool]:
        """Return the report that was shown, and whether all options of the start are in effect."""
        host, directory, startup = self._host, self._host.directory, self._host.startup
        for note in await trio.to_thread.run_sync(exposure_warnings, directory, host.tree.config):
            log.warning("%s", note)
        unwritten = await self._wait_for_initial_files()
        if not (has_adopted or problem or startup.awaited_hosts):
            # The nodes already serve clients, so changes of settings must not wait for the replicas.
            host.may_sync_settings.set()
            await self._commit_users()
            await startup.wait_for_replicas(self._stop_requested)
        await startup.wait_for_lease(self._stop_requested)
        await self._commit_users()
        forwarders = await trio.to_thread.run_sync(forwarder_capacities, directory, host.tree.config)
        report = await host.report()
        if awaited := startup.awaited_hosts:
            report = Outage(awaited).applied_to(report)
        self._display.show_ready(
            report, problem=problem, awaited_hosts=awaited, unwritten=unwritten, forwarders=forwarders
        )
        if not (awaited or self._stop_requested.is_set()):
            for line in await trio.to_thread.run_sync(
                outage_warnings, HostState(directory, host.tree.config)
            ):
                self._display.show_note(line)
        named = self._claimed.plan.named_users
        if warning := host.record.users_warning(host.tree.config, named, host.committer.error):
            log.warning("%s", warning)
            self._display.show_note(f"password  NOT changed: {warning}")
        follower = await self._start_follower()
        has_failed = self._claimed.applied.settings_rejected or follower.has_failed
        return report, not (unwritten or has_failed or report.password_problem)

    async def _wait_for_initial_files(self) -> list[str]:
        files = self._claimed.initial_files
        while (pending := pending_files(files.values())) and not self._stop_requested.is_set():
            await trio.to_thread.run_sync(poll_all, pending)
            await trio.sleep(POLL_INTERVAL_S)
        unwritten = describe_write_failures(self._host.directory, files)
        for line in unwritten:
            log.error("%s", line)
        return unwritten

    async def _commit_users(self) -> None:
        host = self._host
        if host.record.value.pending_users and not (
            host.startup.awaited_hosts or self._stop_requested.is_set()
        ):
            host.may_sync_settings.set()
            with trio.move_on_after(USERS_TIMEOUT_S):
                await host.committer.commit_users()

    async def _start_follower(self) -> StartResult:
        result = StartResult()
        async with trio.open_nursery() as tasks:

            async def cancel_on_stop() -> None:
                await self._stop_requested.wait()
                tasks.cancel_scope.cancel()

            tasks.start_soon(cancel_on_stop)
            result = await self._host.tree.follower.reload()
            tasks.cancel_scope.cancel()
        if result.message:
            self._display.show_note(result.message)
        return result

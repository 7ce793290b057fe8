"""Completes a start whose nodes are serving, and shows its result."""

import logging
from math import inf

import trio

from pycluster.supervisor.changes.checks.exposure import exposure_warnings
from pycluster.supervisor.changes.checks.open_files import forwarder_capacities
from pycluster.supervisor.changes.initial_persistence import (
    POLL_INTERVAL_S,
    describe_write_failures,
    poll_pending,
)
from pycluster.supervisor.changes.launch import DirectoryClaim
from pycluster.supervisor.diagnostics.diagnosis import outage_warnings
from pycluster.supervisor.diagnostics.outage import Outage
from pycluster.supervisor.duties.follower_manager import StartResult
from pycluster.supervisor.monitoring.data_files import set_aside_warnings
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.report.report import ClusterReport
from pycluster.supervisor.runner.display import Display
from pycluster.supervisor.runner.services import Services

log = logging.getLogger(__name__)

COMMIT_TIMEOUT_S = 8.0
"""How long a start waits for the commit of its users and ports. The supervisor keeps trying afterwards."""


async def announce(
    claimed: DirectoryClaim, host: Services, display: Display, problem: str, *, has_adopted: bool
) -> tuple[ClusterReport, bool]:
    """Wait for the files, users, replicas and follower of a start. A stop request ends the waits.

    Returns the report that was shown, and whether a shard serves and all options of the start are in effect.
    """
    directory, startup = host.directory, host.startup
    for note in await trio.to_thread.run_sync(exposure_warnings, directory, host.tree.config):
        log.warning("%s", note)
    unwritten = await _wait_for_initial_files(claimed, host)
    if not (has_adopted or problem or startup.awaited_hosts):
        # The nodes already serve clients, so changes of settings must not wait for the replicas.
        host.may_sync_settings.set()
        await _commit_pending(host)
        await startup.wait_for_replicas()
    await startup.wait_for_lease()
    await _commit_pending(host)
    forwarders = await trio.to_thread.run_sync(forwarder_capacities, directory, host.tree.config)
    report = await host.report()
    if awaited := startup.awaited_hosts:
        report = Outage(awaited).applied_to(report)
    display.show_ready(
        report,
        problem=problem,
        awaited_hosts=awaited,
        is_data_missing=bool(startup.awaited_repairs),
        unwritten=unwritten,
        forwarders=forwarders,
    )
    for line in await trio.to_thread.run_sync(set_aside_warnings, directory, host.tree.config):
        display.show_note(line)
    if not (awaited or host.startup.stop_requested.is_set()):
        for line in await trio.to_thread.run_sync(outage_warnings, HostState(directory, host.tree.config)):
            display.show_note(line)
    named = claimed.plan.named_users
    if warning := host.record.users_warning(host.tree.config, named, host.committer.error):
        log.warning("%s", warning)
        display.show_note(f"password  NOT changed: {warning}")
    if host.committer.withdrawal:
        display.show_note(f"options   NOT changed: {host.committer.withdrawal}")
    follower = await startup.wait_any(inf, host.tree.follower.reload) or StartResult()
    if follower.message:
        display.show_note(follower.message)
    has_failed = claimed.applied.settings_rejected or follower.has_failed or host.committer.withdrawal
    return report, not (unwritten or has_failed or report.password_problem or startup.is_every_shard_down)


async def _wait_for_initial_files(claimed: DirectoryClaim, host: Services) -> list[str]:
    files = claimed.initial_files
    while files and not host.startup.stop_requested.is_set():
        if not await trio.to_thread.run_sync(poll_pending, files.values()):
            break
        await trio.sleep(POLL_INTERVAL_S)
    unwritten = describe_write_failures(host.directory, files)
    for line in unwritten:
        log.error("%s", line)
    return unwritten


async def _commit_pending(host: Services) -> None:
    is_pending = host.record.value.pending_users or host.record.value.pending_ports
    if is_pending and not (host.startup.awaited_hosts or host.startup.stop_requested.is_set()):
        host.may_sync_settings.set()
        with trio.move_on_after(COMMIT_TIMEOUT_S):
            await host.committer.commit_pending()

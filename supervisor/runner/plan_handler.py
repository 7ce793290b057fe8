"""Applies the plan of an `up` on a running host: commits its swaps, then changes this host."""

import json
from collections.abc import Mapping
from typing import Any

import attrs
import trio

from pycluster.runtime.user_lines import users_in_setting_names
from pycluster.supervisor.changes.checks.databases import cluster_databases_count
from pycluster.supervisor.changes.live_settings import drop_node_overrides
from pycluster.supervisor.changes.observe import read_duties
from pycluster.supervisor.changes.plan import PlanOutcome
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import DATABASES_COUNT, facts_among
from pycluster.supervisor.configuration.port_facts import closed_shards
from pycluster.supervisor.configuration.swaps import Swap, Swaps, outstanding, to_change, without_facts
from pycluster.supervisor.directory import config_file
from pycluster.supervisor.duties.backup_scheduler import BackupScheduler
from pycluster.supervisor.duties.follower_settings import FollowerSettings
from pycluster.supervisor.errors import HOST_CONFIG_NAME, ConflictError, InputError, SupervisorError
from pycluster.supervisor.runner.committer import Committer
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.reconfiguration import Reconfiguration
from pycluster.supervisor.runner.start_record import StartRecord


@attrs.frozen
class PlanHandler:
    """Handles the `ApplyPlan` requests of `changes.commit`."""

    _tree: ProcessTree
    _committer: Committer
    _record: StartRecord
    _reconfiguration: Reconfiguration
    _backups: BackupScheduler

    async def handle(self, request: Mapping[str, Any]) -> PlanOutcome:
        """Apply a plan, unless it conflicts with another change. Raises `SupervisorError`."""
        async with self._committer.paused():
            try:
                return await (self._apply_with_follower if "follower" in request else self._apply)(request)
            except ConflictError as conflict:
                return PlanOutcome(conflicts=conflict.names)

    async def _apply_with_follower(self, request: Mapping[str, Any]) -> PlanOutcome:
        """Change the follower first, because only its start shows whether the database accepts it."""
        directory = self._tree.directory
        _schedule, previous, _unreadable = read_duties(directory)
        wanted = request["follower"] and FollowerSettings.from_plain(request["follower"])
        result = await self._tree.follower.change(wanted)
        is_reverted = FollowerSettings.load(directory) != wanted
        try:
            outcome = PlanOutcome(is_reverted=True) if is_reverted else await self._apply(request)
        except SupervisorError:
            await self._tree.follower.change(previous)
            raise
        return attrs.evolve(outcome, follower_message=result.message, has_follower_failed=result.has_failed)

    async def _apply(self, request: Mapping[str, Any]) -> PlanOutcome:
        directory = self._tree.directory
        before, config = (
            config_file.from_plain(json.loads(request[name])).with_tls_directory(directory.path)
            for name in ("before", "config")
        )
        swaps = {name: Swap(*each) for name, each in request["swaps"].items()}
        given = {name for each in request["given"].values() for name in each}
        async with self._tree.change_lock:
            # The swaps cover the cluster-wide entries.
            if attrs.evolve(directory.load_config() or before, common=before.common) != before:
                raise ConflictError(HOST_CONFIG_NAME)
            if config != before and not users_in_setting_names(swaps):
                # A full disk must not prevent revoking access.
                await trio.to_thread.run_sync(directory.check_writable, config)
            since, warnings = await self._commit(before, swaps)
            await self._record.record_command(request["options"], given)
            if "schedule" in request:
                await self._backups.set_schedule(
                    attrs.evolve(read_duties(directory)[0], **request["schedule"])
                )
            dropped = await trio.to_thread.run_sync(
                drop_node_overrides, directory, before, lambda plan: request["given"][plan.node_id]
            )
            outcome = PlanOutcome()
            if given or config != before:
                outcome = await self._reconfiguration.switch_to(
                    await self._with_current_entries(config, since),
                    stale=[*dropped, *request["reloaded"]],
                    retried=given,
                    turn_since=since if facts_among(to_change(before, swaps).given) else None,
                )
        return attrs.evolve(outcome, since=since, dropped=dropped, problems=[*outcome.problems, *warnings])

    async def _commit(self, before: ClusterConfig, swaps: Swaps) -> tuple[int | None, list[str]]:
        """Commit the swaps, and return any warnings too. Facts alone need no quorum, and remain pending."""
        writes, since, warnings = outstanding(before, swaps), None, []
        try:
            since = await self._committer.commit(swaps)
        except SupervisorError as exc:
            # A pending close would delete data that is written after its confirmation.
            facts = facts_among(to_change(before, swaps).given)
            count = cluster_databases_count(before.settings)
            deletes_data = closed_shards(facts) or int(facts.get(DATABASES_COUNT) or count) < count
            if isinstance(exc, ConflictError | InputError) or without_facts(writes) or deletes_data:
                raise
            warnings = [
                f"warning: only this host has the change, and keeps trying to commit it: {exc.reason}"
            ]
        replaced = [name for name, each in swaps.items() if each.value is not None]
        pending = writes if warnings else {}
        await self._record.update(lambda record: record.without_pending(replaced).with_pending(pending))
        return since, warnings

    async def _with_current_entries(self, config: ClusterConfig, since: int | None) -> ClusterConfig:
        """Add the committed entries, so that the nodes receive them together with this host's options."""
        if since is None:
            current = self._tree.config
            return attrs.evolve(config, common=current.common, common_version=current.common_version)
        cluster_map = await self._tree.load_map()
        return config.with_cluster_wide_settings(cluster_map.settings)

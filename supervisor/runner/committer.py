"""Commits this host's changes to the cluster map, and reconciles the host with the cluster's description."""

import contextlib
import logging
from collections.abc import AsyncIterator
from functools import partial
from math import inf

import attrs
import trio

from pycluster.cluster.map.fact_names import FACT_PREFIX, START_MARK_PREFIX
from pycluster.supervisor.changes.cluster_wide_change import (
    submit,
    unapplied_problems,
    validate_on_hosts,
)
from pycluster.supervisor.changes.description.reconciliation import compression_to_commit, facts_to_commit
from pycluster.supervisor.changes.user_registration import register_local_users
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.configuration.facts import (
    DATABASES_COUNT,
    Facts,
    as_entries,
    facts_among,
    has_description,
    received_facts,
)
from pycluster.supervisor.configuration.port_facts import describe_ports
from pycluster.supervisor.configuration.swaps import Swaps, conflicts, swaps_for, to_change, without_facts
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.directory.migrations.description import resolve_disagreements
from pycluster.supervisor.errors import InvalidChangeError, RefusedChangeError, SupervisorError
from pycluster.supervisor.runner.described_host import DescribedHost
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.settings_sync import SettingsSync
from pycluster.supervisor.runner.start_record import StartRecord

log = logging.getLogger(__name__)

RETRY_DELAY_S, RETRY_DELAY_MAX_S = 0.5, 15.0
POLL_INTERVAL_S = 0.05
COMPRESSION_TIMEOUT_S = 15.0
"""How long the restart of a node waits for the commit of `value-compression`."""


@attrs.define
class Committer:
    """Commits the swaps of plans, the pending swaps, and the entries that only this host has.

    Args:
        stated: The facts that the start command has stated.
    """

    _tree: ProcessTree
    _settings: SettingsSync
    _host: DescribedHost
    _record: StartRecord
    _stated: Facts | None
    _committed_version: int = 0
    """The settings version that includes this host's last commit."""
    _lock: trio.Lock = attrs.field(factory=trio.Lock)
    _idle: trio.CancelScope = attrs.field(factory=trio.CancelScope)
    _is_committing_settings: bool = False
    _is_applying: bool = False
    _apply_error: str = ""
    error: str = ""
    """Why the last commit has failed; empty after a success."""
    withdrawal: str = ""
    """Describes the pending facts that a host has refused, until the next plan."""

    @property
    def problem(self) -> str:
        """Describes how this host differs from the description, if it cannot catch up; otherwise empty."""
        pending = self._record.value.pending
        if self.error and any(
            each.base_version for name, each in pending.items() if name.startswith(FACT_PREFIX)
        ):
            return f"a change of this host's options has not reached the other hosts: {self.error}"
        return self._apply_error or self.withdrawal

    async def run(self) -> None:
        """Reconcile after each change of the cluster-wide settings and after failures, until cancelled."""
        await self._settings.wait_for_version(0)
        delay_s = RETRY_DELAY_S
        while True:
            version, self._idle = self._settings.version, trio.CancelScope()
            await self._commit_backlog()
            async with self._lock:
                await self._apply()
            has_failed = not await self._register_users() or bool(self.error or self._apply_error)
            with self._idle, trio.move_on_after(delay_s if has_failed else inf):
                await self._settings.wait_for_version(version + 1)
            # Passwords and restarts must not wait long after the quorum has returned.
            is_urgent = self._record.value.pending_users or self._compression()
            backs_off = has_failed and version == self._settings.version and not is_urgent
            delay_s = min(2 * delay_s, RETRY_DELAY_MAX_S) if backs_off else RETRY_DELAY_S

    @contextlib.asynccontextmanager
    async def paused(self) -> AsyncIterator[None]:
        """Suspend `run` while a plan is applied, and reconcile afterwards."""
        async with self._lock:
            try:
                yield
                self.withdrawal = ""
            finally:
                self._idle.cancel()

    async def commit(self, swaps: Swaps) -> int | None:
        """Commit all swaps or none, without validating them. The caller must have `paused` the loop.

        Returns the settings version before the commit, or None if the entries already have these values.
        Raises `ConflictError` if another command has changed one of them, and otherwise `SupervisorError`.
        """
        if not swaps:
            return None
        config = self._tree.config
        commit = partial(
            submit,
            self._tree.directory,
            lambda common: to_change(config.with_cluster_wide_settings(common), swaps),
            checks_hosts=False,
        )
        since, _warnings = await trio.to_thread.run_sync(commit, abandon_on_cancel=True)
        if since is not None:
            self._committed_version = since + 1
        return since

    async def commit_pending(self) -> None:
        """Return once the users and ports of the start are committed or refused. This needs a quorum."""
        await self._settings.wait_for_version(0)
        while self._record.value.pending_users or self._record.value.pending_ports:
            await self._commit_backlog()
            await trio.sleep(RETRY_DELAY_S if self.error else POLL_INTERVAL_S)

    async def wait_for_compression(self) -> None:
        """Wait until this host's primaries may switch over. Raises `SupervisorError` after a timeout."""
        with trio.move_on_after(COMPRESSION_TIMEOUT_S):
            while self._is_committing_settings or self._compression():  # noqa: ASYNC110
                await trio.sleep(POLL_INTERVAL_S)
            return
        cause = self.error or "the cluster does not respond"
        raise SupervisorError(
            f"restart refused, because replicas may still lack {COMPRESSION_SETTING}: {cause}"
        )

    async def wait_applied(self, since: int) -> str:
        """Wait until this host has applied the facts that are newer than `since`, or has failed to.

        Returns the cause of the failure, or an empty string.
        """
        common = self._tree.config.common
        if any(name.startswith(FACT_PREFIX) and each.version > since for name, each in common.items()):
            while self._is_applying or not self._host.has(self._wanted()):
                if self._apply_error:
                    return self._apply_error
                await trio.sleep(POLL_INTERVAL_S)
        return ""

    def _wanted(self) -> Facts:
        pending = {name: each.value or "" for name, each in self._record.value.pending.items()}
        if FACT_PREFIX + DATABASES_COUNT in pending:
            # A higher count is already in effect, and a lower one must wait for its commit.
            pending[FACT_PREFIX + DATABASES_COUNT] = ""
        return received_facts(self._tree.config) | facts_among(pending)

    def _compression(self) -> dict[str, str]:
        return compression_to_commit(self._tree.directory, self._tree.config)

    async def _commit_backlog(self) -> None:
        """Commit the pending swaps and the entries that only this host has. A failure sets `error`."""
        directory, config, error = self._tree.directory, self._tree.config, ""
        try:
            await self._record.update()
            settings = swaps_for(config, self._compression()) | without_facts(self._record.value.pending)
            self._is_committing_settings = bool(settings)
            try:
                await self._validate(config, settings)
            except RefusedChangeError as exc:
                # A host that refuses a user must not keep the facts from being committed.
                error = exc.reason
            async with self._lock:
                since = await self._commit_with_facts({} if error else settings)
            if settings and since is not None:
                for problem in await unapplied_problems(directory, since):
                    log.warning("%s", problem)
        except SupervisorError as exc:
            error = exc.reason
        finally:
            self._is_committing_settings = False
        if error not in ("", self.error):
            log.warning("cannot commit this host's options to the cluster map yet: %s", error)
        self.error = error

    async def _register_users(self) -> bool:
        """Register this host's local users, and return whether that has succeeded."""
        arguments = (self._tree.directory, self._tree.config, self._record.value.pending_users)
        try:
            await trio.to_thread.run_sync(register_local_users, *arguments, abandon_on_cancel=True)
        except SupervisorError as exc:
            log.debug("cannot register this host's users yet: %s", exc)
            return False
        return True

    async def _commit_with_facts(self, settings: Swaps) -> int | None:
        if not has_description(self._tree.config):
            return await self.commit(settings)
        state = await trio.to_thread.run_sync(load_persistent_state, self._tree.directory)
        config = self._tree.config.with_cluster_wide_settings(state.committed_map.settings)
        if len(state.committed_map.hosts) > 1:
            await self._check_pending_ports(config)
            users = to_change(config, settings).given.keys() & self._record.value.pending.keys()
            marks = {START_MARK_PREFIX + name: str(config.common_version) for name in users}
            settings = {**settings, **swaps_for(config, marks)}
        record = self._record.value
        own, cluster = self._host.describe(state.host_id), received_facts(config)
        facts = facts_to_commit(own, cluster, state.committed_map, state.host_id)
        if record.stated is None and len(state.committed_map.hosts) > 1:
            facts |= resolve_disagreements(own, cluster)
        skipped = [*conflicts(config, record.pending), *without_facts(record.pending)]
        swaps = {**swaps_for(config, as_entries(facts)), **record.without_pending(skipped).pending}
        since = await self.commit({**swaps, **settings})
        if (stated := self._stated) is not None:
            cluster |= facts_among(to_change(config, swaps).given)
            await self._record.update(lambda current: current.completed(stated, own, cluster))
            self._stated = None
        return since

    async def _check_pending_ports(self, config: ClusterConfig) -> None:
        """Withdraw the pending ports if a host refuses them. Raises `SupervisorError` if one cannot check."""
        swaps = self._record.value.pending_ports
        try:
            await self._validate(config, swaps)
        except InvalidChangeError as refusal:
            self.withdrawal = f"this host returns to the cluster's ports and databases: {refusal.reason}"
            log.warning("%s", self.withdrawal)
            # The next start tries the same options again.
            names = (name.removeprefix(FACT_PREFIX) for name in swaps)
            current = {name: received_facts(config).get(name, "") for name in names}
            self._stated = self._stated and {**self._stated, **current}
            # Otherwise this host would keep and commit the facts that the cluster lacks.
            added = (swaps.keys() & as_entries(describe_ports(config))) - config.common.keys()
            removals = swaps_for(config, dict.fromkeys(added, ""))
            await self._record.update(lambda record: record.without_pending(swaps).with_pending(removals))

    async def _validate(self, config: ClusterConfig, swaps: Swaps) -> None:
        if (change := to_change(config, swaps)).given:
            await validate_on_hosts(self._tree.directory, await self._tree.load_map(), change)

    async def _apply(self) -> None:
        # Apply nothing before this host has compared its facts with the cluster's, because its own values may
        # take precedence.
        if self._settings.version < self._committed_version or self._record.value.stated is None:
            return
        facts, error = self._wanted(), ""
        if not self._host.has(facts):
            self._is_applying = True
            try:
                error = "; ".join(await self._host.apply(facts))
            except SupervisorError as exc:
                error = str(exc)
            finally:
                self._is_applying = False
        if error not in ("", self._apply_error):
            log.warning("cannot apply the cluster's description: %s", error)
        self._apply_error = error

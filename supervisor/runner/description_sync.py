"""Reconciles this host's ports, backup schedule and follower with the cluster's description."""

import logging
import re
from collections.abc import Awaitable, Callable, Mapping
from math import inf
from typing import Any

import attrs
import trio

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.supervisor.changes.cluster_wide_change import (
    commit_cluster_settings,
    wait_for_hosts,
)
from pycluster.supervisor.changes.description.last_start import StartFacts
from pycluster.supervisor.changes.description.migration import resolve_disagreements
from pycluster.supervisor.changes.description.reconciliation import facts_to_commit
from pycluster.supervisor.configuration.facts import (
    Facts,
    as_entries,
    committed_facts,
    differences,
    received_facts,
)
from pycluster.supervisor.configuration.port_entries import FACT_PREFIX
from pycluster.supervisor.configuration.port_facts import describe_ports
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.errors import NOTHING_CHANGED, SupervisorError
from pycluster.supervisor.runner.described_host import DescribedHost
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.settings_sync import SettingsSync

log = logging.getLogger(__name__)

RETRY_DELAY_S, RETRY_DELAY_MAX_S = 0.5, 15.0
POLL_INTERVAL_S = 0.05
OTHER_HOSTS_TIMEOUT_S = 60.0
"""How long a command waits for the other hosts. They may apply its change later."""

_OLDER_HOST_PATTERN = re.compile(r"[^:;]*: this version does not support the setting")
_OLDER_HOST_ERROR = " it runs a release before 0.6.0; upgrade it, or repeat the command on every host"


class DescriptionSync:
    """Commits the changes that commands make on this host, and applies those of other hosts.

    A host without a bus port has no peers, and keeps its description only in its own files.
    """

    def __init__(
        self, tree: ProcessTree, settings: SettingsSync, host: DescribedHost, start: StartFacts
    ) -> None:
        self._tree = tree
        self._settings = settings
        self._host = host
        self._start: StartFacts | None = start
        """The start of this supervisor, until its changes are committed."""
        self._stored = start.last
        self._record = start.last.with_changes(start.changed, received_facts(tree.config))
        self._committed_version = 0
        """The settings version that includes this host's last commit."""
        self._lock = trio.Lock()
        self._idle = trio.CancelScope()
        self._commit_error = ""
        self._conflicts: list[str] = []
        """The pending facts that the last commit has dropped, because another host had changed them."""
        self._apply_error = ""
        self._is_applying = False

    @property
    def problem(self) -> str:
        """Describes how this host differs from the description, if it cannot catch up; otherwise empty."""
        if self._commit_error and any(
            each.base not in (None, each.value) for each in self._record.pending.values()
        ):
            return f"a change of this host's options has not reached the other hosts: {self._commit_error}"
        return self._apply_error

    async def run(self) -> None:
        """Reconcile after each change of the cluster-wide settings and after failures, until cancelled."""
        await self._settings.wait_for_version(0)
        delay_s = RETRY_DELAY_S
        while True:
            version, self._idle = self._settings.version, trio.CancelScope()
            async with self._lock:
                await self._commit()
                await self._apply()
            has_failed = bool(self._commit_error or self._apply_error)
            with self._idle, trio.move_on_after(delay_s if has_failed else inf):
                await self._settings.wait_for_version(version + 1)
            is_retry = has_failed and version == self._settings.version
            delay_s = min(2 * delay_s, RETRY_DELAY_MAX_S) if is_retry else RETRY_DELAY_S

    async def change(
        self, apply: Callable[[], Awaitable[dict[str, Any]]] | None, request: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Run a command's change of this host, commit the request's `facts`, and wait for the other hosts.

        Returns the reply of `apply`. Its `problems` also name the hosts that lack the change.
        """
        async with self._lock:
            try:
                before = describe_ports(self._tree.config)
                reply = await apply() if apply else {"t": "Done"}
                # The command line of an earlier release sends no facts.
                facts = request.get("facts", differences(before, describe_ports(self._tree.config)))
                if not reply.get("is_reverted"):
                    self._record = self._record.with_changes(facts, received_facts(self._tree.config))
                # A change that the description does not cover must not wait for a missing quorum.
                since = await self._commit() if facts or request["t"] != "Configure" else None
            finally:
                self._idle.cancel()
        notes = [f"warning: {_describe_conflict(name)}" for name in self._conflicts if name in facts]
        if since is not None:
            notes += await wait_for_hosts(self._tree.directory, since, timeout_s=OTHER_HOSTS_TIMEOUT_S)
        elif facts and self._commit_error:
            notes = [
                f"warning: only this host has the change, and keeps trying to commit it: {self._commit_error}"
            ]
        return {**reply, "problems": [*reply.get("problems", ()), *notes]}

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
        pending = {name: each.value for name, each in self._record.pending.items()}
        return received_facts(self._tree.config) | pending

    async def _commit(self) -> int | None:
        """Commit this host's changes. Return the settings version before the commit, if there was one."""
        config = self._tree.config
        if not (config.bus_port or received_facts(config)):
            self._record = attrs.evolve(self._record, pending={})
            return None
        try:
            since = await trio.to_thread.run_sync(self._commit_blocking, abandon_on_cancel=True)
        except SupervisorError as exc:
            error = _OLDER_HOST_PATTERN.sub(_OLDER_HOST_ERROR, str(exc).partition(NOTHING_CHANGED)[0])
            if error != self._commit_error:
                log.warning("cannot commit this host's ports and duties to the cluster map yet: %s", error)
            self._commit_error = error
            return None
        self._commit_error = ""
        for name in self._conflicts:
            log.warning("%s", _describe_conflict(name))
        if since is not None:
            self._committed_version = since + 1
        return since

    def _commit_blocking(self) -> int | None:
        directory = self._tree.directory
        self._store_record()
        state = load_persistent_state(directory)
        own, result = self._host.describe(state.host_id), {}

        def build_change(settings: ClusterSettings) -> ChangeSettings:
            nonlocal result
            cluster = committed_facts(settings)
            facts = self._changes(own, cluster, state.committed_map, state.host_id)
            result = cluster | facts
            return ChangeSettings(since=settings.version, given=as_entries(facts))

        # Only hosts of an earlier release reject facts. Once a fact has been committed, there are no such
        # hosts, so validation is skipped.
        is_enabled = bool(committed_facts(state.committed_map.settings))
        since = commit_cluster_settings(directory, build_change, validates=not is_enabled)
        record = self._record if self._start is None else self._start.completed(own, result)
        self._record, self._start = attrs.evolve(record, pending={}), None
        self._store_record()
        return since

    def _store_record(self) -> None:
        if self._record != self._stored:
            self._record.store(self._tree.directory)
            self._stored = self._record

    def _changes(self, own: Facts, cluster: Facts, cluster_map: ClusterMap, host_id: str) -> dict[str, str]:
        facts, has_peers = facts_to_commit(own, cluster, cluster_map, host_id), len(cluster_map.hosts) > 1
        if self._record.stated is None and has_peers:
            facts |= resolve_disagreements(own, cluster)
        pending = self._record.pending
        self._conflicts = [
            name for name, each in pending.items() if has_peers and cluster.get(name) not in each
        ]
        facts |= {name: each.value for name, each in pending.items() if name not in self._conflicts}
        return {name: value for name, value in facts.items() if cluster.get(name) != value}

    async def _apply(self) -> None:
        # Apply nothing before this host has compared its facts with the cluster's, because its own values may
        # take precedence.
        if self._settings.version < self._committed_version or self._record.stated is None:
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


def _describe_conflict(name: str) -> str:
    return f"another host has changed the {name} at the same time or later, and its value prevails"

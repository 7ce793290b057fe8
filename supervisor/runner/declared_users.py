"""Commits the password and users that a start has changed, and keeps the host's `UserHistory` current."""

import logging
from collections.abc import Callable, Collection, Mapping
from functools import partial

import trio

from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, USERS
from pycluster.supervisor.changes.cluster_wide_change import change_cluster_settings
from pycluster.supervisor.changes.options.start_users import is_cluster_wide, user_version
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.user_history import (
    USER_OPTIONS,
    UserHistory,
    effective_users,
    is_satisfied,
    resolve,
)
from pycluster.supervisor.directory.bus_state import has_other_hosts, load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.user_history_file import load_user_history, store_user_history
from pycluster.supervisor.errors import NOTHING_CHANGED, SupervisorError
from pycluster.supervisor.wording import join_with_and

log = logging.getLogger(__name__)

RETRY_DELAY_S = 1.0
STARTUP_TIMEOUT_S = 8.0
"""How long a start waits for the commit. The supervisor continues to try afterwards."""


class DeclaredUsers:
    """Reconciles the cluster's users with the declarations of this host's start.

    Args:
        directory: The cluster directory.
        config: Returns the host's current config.
    """

    def __init__(self, directory: ClusterDirectory, config: Callable[[], ClusterConfig]) -> None:
        self._directory = directory
        self._config = config
        self._history = load_user_history(directory, config())
        self._error = "waiting for the cluster"
        self._store(self._settled(self._history, config()))

    @property
    def has_pending(self) -> bool:
        """True while a declaration awaits its commit."""
        return bool(self._history.pending)

    @property
    def problem(self) -> str:
        """Describes the changed declarations that are not in effect; empty if there are none."""
        problems = []
        if names := self._history.pending:
            problems.append(f"{_subject(names)} is not in effect on all hosts yet ({self._error})")
        if refused := self._history.refused:
            problems.append(f"{_subject(refused)} is not in effect, because it could undo a newer change")
        return "; ".join(problems)

    def warning(self, names: Collection[str]) -> str:
        """Return the warning of a start that has named these users; empty if its options are in effect."""
        problems = "; ".join(filter(None, (self.problem, self._describe_outdated(names))))
        if not problems or self.has_pending:
            return problems
        return f"{problems}. Correct the options, or repeat `up` while the host is running to enforce them"

    def _describe_outdated(self, names: Collection[str]) -> str:
        """Describe the unchanged declarations of these users that the cluster has replaced."""
        history = self._history
        if not (names := {*names} - {*history.pending, *history.refused}):
            return ""
        # The map may include a change that this host has missed and not applied yet.
        config = self._config().with_cluster_wide_settings(load_cluster_map(self._directory).settings)
        users = effective_users(config.settings)
        outdated = [name for name in names if not is_satisfied(history.declared[name], users.get(name, ""))]
        return f"{_subject(outdated)} is outdated, so the cluster's remains in effect" if outdated else ""

    async def commit(self) -> None:
        """Commit the pending declarations, and return once each is in effect or refused.

        The cluster may lack a quorum for any length of time. `problem` reports the cause meanwhile.
        """
        while self.has_pending:
            build_change = partial(_build_change, self._history, self._config())
            try:
                await trio.to_thread.run_sync(
                    change_cluster_settings, self._directory, build_change, abandon_on_cancel=True
                )
            except SupervisorError as exc:
                if (error := str(exc).partition(NOTHING_CHANGED)[0]) != self._error:
                    log.warning("cannot apply the given users on all hosts yet: %s", error)
                self._error = error
            if self.has_pending:
                await trio.sleep(RETRY_DELAY_S)

    def record_change(self, before: ClusterConfig, after: ClusterConfig) -> None:
        """Update the history before a changed config is stored. Raises `SupervisorError`."""
        history = self._history
        if any(before.settings.get(name) != after.settings.get(name) for name in USER_OPTIONS):
            history = history.after_change(effective_users(before.settings), effective_users(after.settings))
        self._store(self._settled(history, after))

    def dismiss_refusals(self, options: Mapping[str, str]) -> None:
        """Stop reporting the users that an `up` on the running host has set. Raises `SupervisorError`."""
        if USERS in options or options.get("aclfile"):
            self._store(self._history.without_requests(self._history.refused))
        elif "requirepass" in options:
            self._store(self._history.without_requests({DEFAULT_USER} & {*self._history.refused}))

    def _settled(self, history: UserHistory, config: ClusterConfig) -> UserHistory:
        """Resolve the declarations that are in effect, or whose user has been changed by another command."""
        if not (names := [*history.pending, *history.refused]):
            return history
        users, has_hosts = effective_users(config.settings), has_other_hosts(self._directory)
        for name in names:
            rules, version = users.get(name, ""), user_version(config, name)
            is_committed = version or not is_cluster_wide(config, name, has_hosts=has_hosts)
            if is_committed and resolve(history.declared[name], rules) == rules:
                history = history.with_applied([name])
            elif history.pending.get(name, version) != version:
                history = history.with_refused(name)
        return history

    def _store(self, history: UserHistory) -> None:
        if history != self._history:
            store_user_history(self._directory, history)
            self._history = history


def _build_change(history: UserHistory, config: ClusterConfig, common: ClusterSettings) -> ChangeSettings:
    """Build a compare-and-swap of the pending users. Raises `SupervisorError` if one of them has changed."""
    config = config.with_cluster_wide_settings(common)
    if any(user_version(config, name) != version for name, version in history.pending.items()):
        raise SupervisorError("this host is applying a change of the same users")
    users = effective_users(config.settings)
    given = {
        USER_SETTING_PREFIX + name: resolve(history.declared[name], users.get(name, ""))
        for name in history.pending
    }
    return ChangeSettings(since=common.version, given=given)


def _subject(names: Collection[str]) -> str:
    users = f"{'user' if len(names) == 1 else 'users'} {join_with_and(sorted(names))}"
    return f"the password or definition of {users} that this host was started with"

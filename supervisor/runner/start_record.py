"""Keeps the record of the last start current, and reports the declared users that are not in effect."""

import logging
from collections.abc import Callable, Collection, Iterable
from functools import partial

import attrs
import trio

from pycluster.cluster.map.fact_names import FACT_PREFIX
from pycluster.runtime.user_lines import DEFAULT_USER, USERS
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.swaps import conflicts
from pycluster.supervisor.configuration.user_history import (
    USER_OPTIONS,
    changed_users,
    effective_users,
    is_satisfied,
)
from pycluster.supervisor.configuration.users import lines_by_name
from pycluster.supervisor.directory.bus_state import has_other_hosts, load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.start_file import store_last_start
from pycluster.supervisor.wording import join_with_and

log = logging.getLogger(__name__)


class StartRecord:
    """The supervisor's `LastStart`. The methods that change it raise `SupervisorError`."""

    def __init__(self, directory: ClusterDirectory, record: LastStart, stored: LastStart) -> None:
        self._directory = directory
        self._stored = stored
        self._lock = trio.Lock()
        self.value = record

    async def update(self, change: Callable[[LastStart], LastStart] = lambda record: record) -> None:
        """Store the result of `change`. Updates run one at a time, so that each sees the previous one."""
        async with self._lock:
            record = change(self.value)
            if record != self._stored:
                await trio.to_thread.run_sync(store_last_start, self._directory, record)
            self.value = self._stored = record

    async def record_change(self, before: ClusterConfig, after: ClusterConfig) -> None:
        """Remember replaced users and settle the pending entries, before a changed config is stored."""
        await self.update(partial(self._after_change, before, after))

    def _after_change(self, before: ClusterConfig, after: ClusterConfig, record: LastStart) -> LastStart:
        if any(before.settings.get(name) != after.settings.get(name) for name in USER_OPTIONS):
            old, new = changed_users(before.settings, after.settings)
            by_start, defined = record.users_set_by_starts(after), lines_by_name(before.given)
            users = record.users.after_change(old, new, by_start, defined)
            record = attrs.evolve(record, users=users)
        for name in conflicts(after, record.pending):
            log.warning(
                "another command has also changed %s, and its value prevails", name.removeprefix(FACT_PREFIX)
            )
        return record.settled(after, has_hosts=has_other_hosts(self._directory))

    async def record_command(self, options: Iterable[str] | None, settings: Collection[str]) -> None:
        """Record an `up` on the running host, and stop reporting the users that its `settings` have set."""
        await self.update(partial(_after_command, options, settings))

    def users_problem(self, commit_error: str) -> str:
        """Describe the changed declarations that are not in effect; empty if there are none."""
        problems = []
        if names := self.value.pending_users:
            cause = commit_error or "waiting for the cluster"
            problems.append(f"{_subject(names)} is not in effect on all hosts yet ({cause})")
        if refused := self.value.users.refused:
            problems.append(f"{_subject(refused)} is not in effect, because it could undo a newer change")
        return "; ".join(problems)

    def users_warning(self, config: ClusterConfig, names: Collection[str], commit_error: str) -> str:
        """Return the warning of a start that has named these users; empty if its options are in effect."""
        problems = "; ".join(
            filter(None, (self.users_problem(commit_error), self._describe_outdated(config, names)))
        )
        if not problems or self.value.pending_users:
            return problems
        return f"{problems}. Correct the options, or repeat `up` while the host is running to enforce them"

    def _describe_outdated(self, config: ClusterConfig, names: Collection[str]) -> str:
        """Describe the unchanged declarations of these users that the cluster has replaced."""
        history = self.value.users
        if not (names := {*names} - {*self.value.pending_users, *history.refused}):
            return ""
        # The map may include a change that this host has missed and not applied yet.
        config = config.with_cluster_wide_settings(load_cluster_map(self._directory).settings)
        users = effective_users(config.settings)
        outdated = [name for name in names if not is_satisfied(history.declared[name], users.get(name, ""))]
        return f"{_subject(outdated)} is outdated, so the cluster's remains in effect" if outdated else ""


def _after_command(options: Iterable[str] | None, settings: Collection[str], record: LastStart) -> LastStart:
    users = record.users
    if USERS in settings or "aclfile" in settings:
        users = users.without_refusals(users.refused)
    elif "requirepass" in settings:
        users = users.without_refusals([DEFAULT_USER])
    return attrs.evolve(record, options=record.options if options is None else tuple(options), users=users)


def _subject(names: Collection[str]) -> str:
    users = f"{'user' if len(names) == 1 else 'users'} {join_with_and(sorted(names))}"
    return f"the password or definition of {users} that this host was started with"

"""Selects, checks and applies the users of a backup."""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence

import attrs

from pycluster.client import Cluster
from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.deleted_users import horizon_of
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.runtime.parsing.text import split_on_spaces
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, user_name
from pycluster.supervisor.changes.checks.user_limits import check_restored_users
from pycluster.supervisor.changes.cluster_wide_change import submit
from pycluster.supervisor.configuration.user_rules import apply_user_rules
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.directory.start_file import load_last_start
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.wording import join_truncated
from pycluster.transfer.backup.functions_and_users import (
    acl_rule_error,
    defined_users,
    differing_users,
    list_user_names,
    set_users,
    users_on_all_nodes,
    without_unknown_rules,
)
from pycluster.transfer.backup.reader import Backup
from pycluster.transfer.backup.restore_plan import RestorePlan


@attrs.frozen(kw_only=True)
class TargetUsers:
    """Decides which users a restore may create without `--users`.

    Attributes:
        defined: The target's users, except for an unmodified default user.
        settings: The target's cluster-wide settings, or None if they do not record its users.
        former: The users that this host's options have defined. On a single host, they leave no tombstone.
        accepts_users: The target has no keys, or is being rebuilt with `--settings`.
        accepts_default_user: No client can be using the default user, because the whole target is new.
    """

    defined: Collection[str]
    settings: ClusterSettings | None
    former: Collection[str] = ()
    accepts_users: bool
    accepts_default_user: bool

    def refusal(self, name: str) -> str:
        """Return the reason to skip the backup's user `name`, or an empty string."""
        entry = self.settings and self.settings.find(USER_SETTING_PREFIX + name)
        is_known = bool(entry) or name in self.former
        if name in self.defined or (is_known and name == DEFAULT_USER):
            return "the target has other passwords or rules for them"
        if is_known:
            return "the target has deleted them"
        if not self.accepts_users:
            return "the target has keys"
        if name == DEFAULT_USER and not self.accepts_default_user:
            return "the target's clients may be using them without a password"
        if self.settings is None or horizon_of(self.settings):
            return "the target may have deleted them, and has no complete record of its deletions"
        return ""


@attrs.define
class UserRestorer:
    """Restores users. `fail` receives the reason for each user that cannot be restored."""

    _backup: Backup
    _plan: RestorePlan
    _report: Callable[[str], None]
    _warn: Callable[[str], None]
    _fail: Callable[[str], None]

    def users_to_restore(self, client: Cluster[bytes], existing: Sequence[str], *, is_new: bool) -> list[str]:
        """Return the ACL lines to apply, given the target's `existing` lines. Report the skipped users."""
        backup = self._backup.manifest.users
        if self._plan.users and defined_users(backup) and self._cluster_without_acl_file() is None:
            existing = users_on_all_nodes(client, backup, existing)
        lines = differing_users(backup, existing)
        if lines and not self._plan.users:
            lines = self._without_revoked(lines, existing, is_new=is_new)
        if lines and (path := self._plan.path) is not None:
            with control.require_supervisor(path, "its users and settings cannot be changed"):
                control.request(open_cluster(path)[0].control_socket, {"t": "Ping"})
        directory = self._cluster_without_acl_file() if lines else None
        adapted = (self._adapt_user(client, line, is_cluster_wide=bool(directory)) for line in lines)
        lines = [line for line in adapted if line]
        if lines and directory:
            check_restored_users(directory, _entries(lines))
        return lines

    def apply(self, client: Cluster[bytes], users: Sequence[str]) -> None:
        """Create or replace the users."""
        if users and (directory := self._cluster_without_acl_file()):
            given = _entries(users)
            for line in submit(
                directory, lambda common: ChangeSettings(since=common.version, given=given, is_restore=True)
            ).warnings:
                self._report(line)
        elif users and not set_users(client, users):
            self._report(
                "the restored users will be lost when the servers restart: they have no ACL file "
                "or configuration file"
            )

    def _without_revoked(self, lines: Sequence[str], existing: Sequence[str], *, is_new: bool) -> list[str]:
        """Return the lines that cannot undo a revocation in the target, and report the others."""
        directory = self._cluster_without_acl_file()
        target = TargetUsers(
            defined=defined_users(existing),
            settings=load_cluster_map(directory).settings if directory else None,
            former=_former_users(directory) if directory else (),
            accepts_users=is_new or self._plan.settings,
            accepts_default_user=is_new and not self._plan.is_port_restore,
        )
        skipped = defaultdict[str, list[str]](list)
        for name in map(user_name, lines):
            if reason := target.refusal(name):
                skipped[reason].append(name)
        for reason, names in skipped.items():
            self._report(f"skipped users, because {reason} (--users restores them): {list_user_names(names)}")
        return [line for line in lines if not target.refusal(user_name(line))]

    def _cluster_without_acl_file(self) -> ClusterDirectory | None:
        """Return the target's directory, or None if users must be set on each node individually."""
        if self._plan.path is None:
            return None
        directory, config = open_cluster(self._plan.path)
        return None if config.settings.get("aclfile") else directory

    def _adapt_user(self, client: Cluster[bytes], line: str, *, is_cluster_wide: bool) -> str:
        """Return a user's line as the target accepts it, or record a failure and return an empty string."""
        line, removed = without_unknown_rules(client, line)
        name, *rules = split_on_spaces(line)
        problem = ""
        if not is_cluster_wide:
            problem = acl_rule_error(client, name, rules)
        else:
            try:
                _stored_rules(line)
            except InputError as exc:
                problem = str(exc).removeprefix(f"{name}: ")
        if problem:
            self._fail(f"user {name} cannot be restored: {problem}")
            return ""
        if removed:
            self._warn(f"user {name}: skipped rules for unknown commands: {join_truncated(removed)}")
        return line


def _former_users(directory: ClusterDirectory) -> set[str]:
    history = load_last_start(directory, open_cluster(directory.path)[1]).users
    return {*history.declared, *history.superseded, *history.revoked}


def _entries(lines: Sequence[str]) -> dict[str, str]:
    """Return the cluster map entries of these users."""
    return {USER_SETTING_PREFIX + user_name(line): _stored_rules(line) for line in lines}


def _stored_rules(line: str) -> str:
    """Return a user's rules as `acl set` would store them; raises `InputError` for an invalid rule."""
    name, *rules = split_on_spaces(line)
    return apply_user_rules({}, name, ["reset", *rules]).partition(" ")[2]

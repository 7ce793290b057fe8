"""Selects, checks and applies the users of a backup."""

from collections.abc import Callable, Sequence

import attrs

from pycluster.client import Cluster
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.runtime.parsing.text import split_on_spaces
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX, user_name
from pycluster.supervisor.changes.checks.user_limits import check_restored_users
from pycluster.supervisor.changes.cluster_wide_change import submit
from pycluster.supervisor.configuration.user_rules import apply_user_rules
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.wording import join_truncated
from pycluster.transfer.backup.functions_and_users import (
    acl_rule_error,
    set_users,
    users_on_all_nodes,
    users_to_restore,
    without_unknown_rules,
)
from pycluster.transfer.backup.reader import Backup
from pycluster.transfer.backup.restore_plan import RestorePlan
from pycluster.transfer.backup.sources import info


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
        differing = users_to_restore(backup, existing, replace=True, is_new=True)
        if len(differing) < len(backup) and self._cluster_without_acl_file() is None:
            existing = users_on_all_nodes(client, backup, existing)
        # A URL can name a port too. Only ports with their own shard report `node_id`.
        is_port = self._plan.is_port_restore or (
            self._plan.path is None and "node_id" in info(client, client.primaries[0], "default")
        )
        lines = users_to_restore(
            backup, existing, replace=self._plan.replace and not is_port, is_new=is_new and not is_port
        )
        skipped = [user_name(line) for line in sorted({*differing} - {*lines})]
        self._report_skipped(skipped, is_port=is_port, is_new=is_new)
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

    def _report_skipped(self, names: Sequence[str], *, is_port: bool, is_new: bool) -> None:
        """Report the users that differ from the backup's and stay unchanged."""
        if names and is_port:
            self._report(f"skipped existing users, which all ports share: {join_truncated(names)}")
            return
        if DEFAULT_USER in names and not is_new:
            self._report(
                "skipped the default user, because the target has keys: it keeps its own password and rules, "
                "which differ from the backup's"
            )
            names = [name for name in names if name != DEFAULT_USER]
        if names:
            self._report(f"the target keeps its own users, unless you use --replace: {join_truncated(names)}")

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


def _entries(lines: Sequence[str]) -> dict[str, str]:
    """Return the cluster map entries of these users."""
    return {USER_SETTING_PREFIX + user_name(line): _stored_rules(line) for line in lines}


def _stored_rules(line: str) -> str:
    """Return a user's rules as `acl set` would store them; raises `InputError` for an invalid rule."""
    name, *rules = split_on_spaces(line)
    return apply_user_rules({}, name, ["reset", *rules]).partition(" ")[2]

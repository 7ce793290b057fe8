"""Selects, checks and applies the users and settings of a backup."""

from collections.abc import Callable, Sequence

import attrs

from pycluster.client import Cluster
from pycluster.runtime.parsing.text import split_on_spaces
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import join_truncated, join_with_and
from pycluster.transfer.backup.cluster_changes import (
    apply_settings,
    configs_before_and_after,
    has_acl_file,
    normalize_user_line,
    set_cluster_users,
)
from pycluster.transfer.backup.early_settings import predict_state, split_early_settings
from pycluster.transfer.backup.evictions import changes_eviction_settings, eviction_exposure_error
from pycluster.transfer.backup.functions_and_users import (
    acl_rule_error,
    set_users,
    users_to_restore,
    without_unknown_rules,
)
from pycluster.transfer.backup.key_restorer import TIMEOUT_S
from pycluster.transfer.backup.reader import Backup
from pycluster.transfer.backup.restore_plan import RestorePlan, RestoreTarget
from pycluster.transfer.backup.saved_settings import (
    Settings,
    describe_changes,
    describe_client_settings,
    differing_settings,
)
from pycluster.transfer.backup.target_state import (
    TargetState,
    query_state,
    wait_for_state,
)
from pycluster.transfer.endpoints import endpoints_by_port


@attrs.define
class ConfigRestorer:
    """Restores users and settings. `fail` receives the reason for each user that cannot be restored."""

    _backup: Backup
    _plan: RestorePlan
    _report: Callable[[str], None]
    _warn: Callable[[str], None]
    _fail: Callable[[str], None]
    _kept_settings: Sequence[str] = attrs.field(default=(), init=False)

    def users_to_restore(self, targets: Sequence[RestoreTarget], existing: Sequence[str]) -> list[str]:
        """Return the ACL lines to apply, given the target's `existing` lines."""
        is_new = not any(each.state.keys for each in targets) and not self._other_keyspace_has_data()
        lines = users_to_restore(
            self._backup.manifest.users, existing, replace=self._plan.replace, is_new=is_new
        )
        return [adapted for line in lines if (adapted := self._adapt_user(targets[0].client, line))]

    def settings_to_apply(self) -> Settings:
        """Return the settings to apply. Without ``--settings``, only record the settings that differ."""
        if self._plan.path is None or (self._plan.patterns and not self._plan.settings):
            return Settings()
        data = [data for data, _endpoint in self._plan.targets]
        _directory, config = open_cluster(self._plan.path)
        differing = differing_settings(config, self._backup.manifest, data)
        is_changing = self._plan.settings and differing.names
        after = configs_before_and_after(self._plan.path, differing)[1] if is_changing else config
        for each in data:
            for warning in describe_client_settings(after, each, applies_settings=self._plan.settings):
                self._warn(warning)
        if differing.names and not self._plan.settings:
            self._kept_settings = [*differing.names]
            return Settings()
        if self._plan.settings and self._plan.dry_run:
            for line in describe_changes(config, differing) or ["no setting would change"]:
                self._report(line)
        return differing

    def plan_early_settings(
        self, settings: Settings, targets: list[RestoreTarget]
    ) -> tuple[Settings, Settings, list[RestoreTarget]]:
        """Split `settings` into those to apply before and after the keys, and predict the targets' states."""
        path = self._plan.path
        if path is None or not settings.names:
            return Settings(), settings, targets
        _directory, before = open_cluster(path)
        early, late = split_early_settings(
            settings, before, lambda some: configs_before_and_after(path, some)[1]
        )
        _before, after = configs_before_and_after(path, early)
        predicted = [
            attrs.evolve(each, state=predict_state(each.state, early, before, after, each.data.plain_port))
            for each in targets
        ]
        return early, late, predicted

    def check_no_new_eviction(self, settings: Settings) -> list[int]:
        """Raise InputError if `settings` would allow the eviction of keys that are currently safe from
        eviction.

        This also applies with ``replace``, which keeps the keys that are not in the backup. Returns the plain
        ports whose memory settings change, with 0 for the sharded keyspace.
        """
        path = self._plan.path
        if path is None or not settings.names:
            return []
        before, after = configs_before_and_after(path, settings)
        ports = [port for port in endpoints_by_port(path) if changes_eviction_settings(before, after, port)]
        for port, state in self.fetch_target_states(ports).items():
            for policy in sorted(state.policies):
                if state.keys and (reason := eviction_exposure_error(before, after, port, policy)):
                    raise InputError(reason)
        return ports

    def fetch_target_states(self, ports: Sequence[int]) -> dict[int, TargetState]:
        """Return the state of these keyspaces by plain port. Raises TransferError or ClusterError."""
        if self._plan.path is None or not ports:
            return {}
        # Reload the endpoints: the new settings and users may have changed the credentials.
        endpoints = endpoints_by_port(self._plan.path)
        return {port: wait_for_state(endpoints[port]) for port in ports}

    def apply_users_and_settings(
        self, client: Cluster[bytes], users: Sequence[str], settings: Settings
    ) -> None:
        """Apply users and settings. This runs last, because it may invalidate the current credentials."""
        path = self._plan.path
        if users and path is not None and not has_acl_file(path):
            for line in set_cluster_users(path, users):
                self._report(line)
        elif users and not set_users(client, users):
            self._report(
                "the restored users will be lost when the servers restart: they have no ACL file "
                "or configuration file"
            )
        if path is not None:
            apply_settings(path, settings)

    def report_kept_settings(self, *, has_compression_advice: bool) -> None:
        """Report the settings that differ from the backup's, unless another message already covers them."""
        covered = COMPRESSION_SETTING if has_compression_advice else None
        if names := [name for name in self._kept_settings if name != covered]:
            self._report(
                f"the cluster keeps its own {join_with_and(names)}: use --settings to apply the "
                "backup's values"
            )

    def _adapt_user(self, client: Cluster[bytes], line: str) -> str:
        """Return a user's line as the target accepts it, or record a failure and return an empty string."""
        line, removed = without_unknown_rules(client, line)
        name, *rules = split_on_spaces(line)
        path, problem = self._plan.path, ""
        if path is None or has_acl_file(path):
            problem = acl_rule_error(client, name, rules)
        else:
            try:
                normalize_user_line(line)
            except InputError as exc:
                problem = str(exc).removeprefix(f"{name}: ")
        if problem:
            self._fail(f"user {name} cannot be restored: {problem}")
            return ""
        if removed:
            self._warn(f"user {name}: skipped rules for unknown commands: {join_truncated(removed)}")
        return line

    def _other_keyspace_has_data(self) -> bool:
        """Return whether another keyspace of the cluster has keys. All keyspaces share the same users. Raises
        ClusterError.
        """
        if self._plan.path is None:
            return False
        known = [seeds for _data, (seeds, _settings) in self._plan.targets]
        others = (each for each in endpoints_by_port(self._plan.path).values() if each[0] not in known)
        return any(query_state(each, TIMEOUT_S, "cluster").keys for each in others)

"""Applies a backup's users and settings to a local cluster, in the same way as rerunning ``up``."""

from collections.abc import Sequence
from pathlib import Path

from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.runtime.parsing.text import split_on_spaces
from pycluster.runtime.user_lines import USER_SETTING_PREFIX, user_name
from pycluster.supervisor.changes.check import check_host
from pycluster.supervisor.changes.checks.eviction_policies import (
    check_no_new_eviction,
)
from pycluster.supervisor.changes.checks.settings_validation import check_nodes
from pycluster.supervisor.changes.cluster_wide_change import change_cluster_settings
from pycluster.supervisor.changes.commit import check_can_commit
from pycluster.supervisor.changes.procedure import apply_options, plan_options
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.user_rules import apply_user_rules
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.monitoring.connections import control
from pycluster.transfer.backup.saved_settings import Settings


def check_settings_change(path: Path, settings: Settings) -> None:
    """Check that the cluster is running and would accept these settings. Raises NotRunningError or
    InputError.
    """
    directory, config = open_cluster(path)
    plan = plan_options(directory, settings.options(), is_running=True)
    check_no_new_eviction(config, plan.result, exempt=settings.restored_ports)
    # `up` runs these checks too, but only after the keys have been restored.
    check_host(directory, plan)
    if common := [name for name in settings.shared if name in config.common]:
        check_nodes(directory, plan.result, common)
    with control.require_supervisor(path, "its users and settings cannot be changed"):
        check_can_commit(directory, plan)


def configs_before_and_after(path: Path, settings: Settings) -> tuple[ClusterConfig, ClusterConfig]:
    """Return the cluster's current configuration and the configuration with these settings applied. Raises
    InputError.
    """
    directory, config = open_cluster(path)
    return config, plan_options(directory, settings.options(), is_running=True).result


def has_acl_file(path: Path) -> bool:
    """Return whether the nodes use an ACL file, in which case users must be set on each node individually."""
    _directory, config = open_cluster(path)
    return bool(config.settings.get("aclfile"))


def normalize_user_line(line: str) -> str:
    """Return a user's line as `acl set` would store it; raises `InputError` for an invalid rule."""
    name, *rules = split_on_spaces(line)
    return apply_user_rules({}, name, ["reset", *rules])


def set_cluster_users(path: Path, users: Sequence[str]) -> list[str]:
    """Set these users on all hosts, as `acl set` does. Return messages about hosts that will be updated
    later.

    Raises SupervisorError.
    """
    directory, _config = open_cluster(path)
    given = {
        USER_SETTING_PREFIX + user_name(line): normalize_user_line(line).partition(" ")[2] for line in users
    }
    return change_cluster_settings(
        directory, lambda common: ChangeSettings(since=common.version, given=given)
    )


def apply_settings(path: Path, settings: Settings) -> None:
    """Apply these settings to the running cluster and print the changes.

    Raises:
        InputError, SupervisorError: the settings cannot be applied.
    """
    if settings.names:
        directory, _config = open_cluster(path)
        # A value may differ only because of a client's `CONFIG SET`, which the options do not replace.
        if not plan_options(directory, settings.options(), is_running=True).is_empty:
            apply_options(directory, settings.options(), allow_running=True)

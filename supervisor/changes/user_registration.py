"""Registers the users that this host's options define in the cluster map (`cluster.map.deleted_users`)."""

from collections.abc import Collection

from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.supervisor.changes.cluster_wide_change import submit
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.local_users import registrations
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.directory.layout import ClusterDirectory


def register_local_users(
    directory: ClusterDirectory, config: ClusterConfig, pending_users: Collection[str]
) -> None:
    """Commit the missing registrations, if there are any. Blocks, and raises `SupervisorError`."""
    if not (config.bus_port or config.common):
        return
    state = load_persistent_state(directory)
    has_hosts = len(state.committed_map.hosts) > 1

    def build_change(common: ClusterSettings) -> ChangeSettings:
        current = config.with_cluster_wide_settings(common)
        given, obsolete = registrations(
            current.given, current.common, state.host_id, pending_users, has_hosts=has_hosts
        )
        return ChangeSettings(since=common.version, given=given, taken_back=obsolete)

    if any(registrations(config.given, config.common, state.host_id, pending_users, has_hosts=has_hosts)):
        submit(directory, build_change, checks_hosts=False)

"""Removes cluster-wide settings from a stopped cluster, because a value may prevent its start."""

from collections.abc import Collection

from pycluster.shared_state.initial_state import STATE_FILE_NAME, unset_settings
from pycluster.shared_state.state_format import StateFileError
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.configuration.port_entries import entries_for_settings, names_of_settings
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import describe_no_running_node
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.wording import join_with_and

_NEED_RUNNING_NODES = frozenset({"appendonly", "maxmemory", "save", COMPRESSION_SETTING})
"""Settings whose change can lose data unless running nodes check it or write their files."""


def unset_while_stopped(directory: ClusterDirectory, config: ClusterConfig, names: Collection[str]) -> bool:
    """Remove the cluster-wide values of settings, and those that clients have set at ports.

    Returns False if other hosts must agree. This host then starts without the values, and receives them again
    from the cluster map. Raises `SupervisorError`.
    """
    if needy := sorted(_NEED_RUNNING_NODES.intersection(names)):
        state = describe_no_running_node(directory, directory.path)
        raise SupervisorError(f"cannot unset {join_with_and(needy)} without running nodes: {state}")
    lock = FileLock(directory.supervisor_lock_path)
    if not lock.acquire():
        raise SupervisorError(
            "the supervisor is running, but all nodes of this host are down; retry when the cluster has "
            f"started or stopped, or stop it with `{format_command('down', directory.path)}`"
        )
    try:
        if adoption.running_bus(directory) is not None:
            raise SupervisorError("this cluster's bus is still running; stop it with `pycluster down`")
        known = {*config.common, *(each.name for each in load_cluster_map(directory).settings.entries)}
        if missing := [name for name in names if name not in names_of_settings(known)]:
            raise InputError(f"cannot unset {join_with_and(missing)}: not set cluster-wide")
        try:
            is_committed = unset_settings(directory.path, {*names, *entries_for_settings(known, names)})
        except (OSError, StateFileError) as exc:
            raise SupervisorError(f"{directory.path / STATE_FILE_NAME}: {exc}") from exc
        directory.write_config(config.with_cluster_wide_change({}, names))
        return is_committed
    finally:
        lock.release()

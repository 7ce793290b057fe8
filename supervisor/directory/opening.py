"""Loads the cluster in a directory for CLI commands."""

from pathlib import Path
from typing import TYPE_CHECKING

from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import format_command
lazy from pycluster.supervisor.directory import adoption
lazy from pycluster.supervisor.directory.isolation import Shared, check_shared
lazy from pycluster.supervisor.directory.layout import ClusterDirectory
lazy from pycluster.supervisor.directory.records import is_running
lazy from pycluster.supervisor.directory.rolling_restart_lock import wait_for_new_supervisor

# Imported only for types: commands without a cluster, such as `node`, do not load its modules.
if TYPE_CHECKING:
    from pycluster.supervisor.configuration.cluster_config import ClusterConfig


def open_running_cluster(path: Path, *, as_client: bool = False) -> tuple[ClusterDirectory, ClusterConfig]:
    """Load the cluster in a directory. `as_client` means that the caller only sends requests to it.

    Raises:
        SupervisorError: none of its nodes is running, or it runs in an isolated container.
    """
    directory, config = open_cluster(path)
    check_shared(directory, Shared.NETWORK if as_client else Shared.STATE)
    if config.nodes and not adoption.has_running_node(directory, config):
        raise SupervisorError(describe_no_running_node(directory, path))
    return directory, config


def describe_no_running_node(directory: ClusterDirectory, path: Path) -> str:
    """Describe a cluster without a running local node, and the fix. `path` is the directory as given."""
    up = format_command("up", path)
    if not is_running(directory.supervisor_lock_path):
        return f"this cluster is not running; start it with `{up}`"
    return (
        f"the supervisor is running, but all nodes of this host are down; `{format_command('status', path)}` "
        f"shows the cause. If a setting prevents their start, pass its new value to `{up}`"
    )


def open_cluster(path: Path) -> tuple[ClusterDirectory, ClusterConfig]:
    """Load the cluster in a directory. Raises `InputError` if there is none.

    If `restart --rolling` is replacing the supervisor, this waits for the new one.
    """
    directory = ClusterDirectory(path)
    wait_for_new_supervisor(directory)
    config = directory.load_config()
    if config is None:
        raise InputError(
            f"there is no cluster in {directory.path}; pass its directory with --dir, or create one "
            f"with `{format_command('up', path)}`"
        )
    return directory, config

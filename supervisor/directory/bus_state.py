"""The supervisor's access to `bus.state`. The file is written before `cluster.json` and is never rebuilt
implicitly.
"""

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

import click

from pycluster.runtime import clock
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import (
    InputError,
    StartError,
    SupervisorError,
    file_error,
    translate_file_errors,
)
from pycluster.supervisor.hints import format_command
lazy from pycluster.cluster.consensus.recovery import state_without_lost_hosts
lazy from pycluster.cluster.map.cluster_settings import ClusterSetting
lazy from pycluster.cluster.plan import PlanError, PlannedNode
lazy from pycluster.shared_state import initial_state
lazy from pycluster.shared_state.initial_state import (
    STATE_FILE_NAME,
    MultiHostClusterError,
    NoSavedViewError,
    create_state,
    rebuild_state,
)
lazy from pycluster.shared_state.lease_page import read_page
lazy from pycluster.shared_state.state_file import load
lazy from pycluster.shared_state.state_format import StateFileError
lazy from pycluster.shared_state.view_file import saved_map_version

if TYPE_CHECKING:
    from pycluster.cluster.consensus.persistent_state import PersistentState
    from pycluster.cluster.map.cluster_map import ClusterMap


def write_initial_state(
    directory: ClusterDirectory, config: ClusterConfig, *, has_slots: bool = True, is_auto: bool = False
) -> None:
    """Write the initial state of a new cluster, optionally without slots or with automatic placement.

    Raises:
        SupervisorError: the directory cannot be written.
    """
    with translate_file_errors(f"cannot write to {directory.path}"):
        nodes = to_planned_nodes(config, config.nodes)
        create_state(
            directory.path,
            config.cluster_id,
            nodes,
            has_slots=has_slots,
            auto_replicas=config.replicas if is_auto else None,
        )


def prepare_state(directory: ClusterDirectory, config: ClusterConfig, *, rebuild: bool = False) -> None:
    """Ensure that the bus has a valid state file to start from.

    Args:
        directory: The cluster directory. Its bus must not be running.
        config: The cluster's config.
        rebuild: Rebuild a lost state file from the nodes' files.

    Raises:
        InputError: the state file is missing, corrupt or stale, and `rebuild` is not set.
        SupervisorError: the state file cannot be written.
    """
    path = directory.path / STATE_FILE_NAME
    try:
        problem = state_file_problem(directory, config)
        if not problem:
            if not path.exists():
                write_initial_state(directory, config)
            elif rebuild:
                click.echo(f"{path} is intact; no rebuild was needed", err=True)
            return
        if not rebuild:
            command = format_command("up", directory.path)
            raise InputError(
                f"{path} {problem}, so it is unknown which node has the newest data for each slot; "
                f"rebuild it from the nodes' files with `{command} --rebuild-state`"
            )
        folders = {plan.node_id: directory.node_directory(plan) for plan in config.nodes}
        common = [
            ClusterSetting(name=name, value=each.value, version=each.version)
            for name, each in sorted(config.common.items())
        ]
        version = rebuild_state(directory.path, config.cluster_id, folders, common)
    except MultiHostClusterError as exc:
        raise InputError(
            f"{path} cannot be rebuilt: {exc}. If the other hosts are still running, delete "
            f"{directory.path} and join this host to the cluster again"
        ) from exc
    except NoSavedViewError as exc:
        raise InputError(f"{path} cannot be rebuilt: {exc}") from exc
    except OSError as exc:
        raise file_error(f"cannot use {path}", exc) from exc
    click.echo(
        f"rebuilt {path} from cluster map version {version}, the newest that any node has stored", err=True
    )
    command = format_command("up --detach --placement auto --replicas N", directory.path)
    click.echo(
        "the rebuilt state has manual placement, because nodes do not store the placement; if it was "
        f"automatic with N replicas, run `{command}`",
        err=True,
    )


def check_state(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Check the state file before a bus starts, because the file may have changed since `prepare_state`.

    Raises:
        StartError: the bus must not start from the file.
        OSError: the file cannot be read or written.
    """
    if problem := state_file_problem(directory, config):
        command = format_command("doctor", directory.path)
        raise StartError(f"{directory.path / STATE_FILE_NAME} {problem}; run `{command}` for the fix")


def state_file_problem(directory: ClusterDirectory, config: ClusterConfig) -> str:
    """Return why the bus must not start from the state file, such as `is missing`, or an empty string.

    A stale file is detected by comparing it with the cluster map versions that the nodes have stored.
    Starting from a stale file would reassign migrated slots to nodes whose data for those slots is outdated
    or deleted.

    Raises:
        OSError: the state file cannot be read or written.
    """
    path = directory.path / STATE_FILE_NAME
    settings_version = max((each.version for each in config.common.values()), default=0)
    try:
        _state_file, state = load(path)
        # Check write access, because the bus writes the file as soon as it starts.
        path.open("r+b").close()
    except FileNotFoundError:
        # Without a bus log, either no bus has run here yet, or it deferred writing its initial state.
        return "is missing" if directory.bus_log.exists() else ""
    except StateFileError as exc:
        return f"is corrupt ({exc})"
    cluster_map = state.committed_map
    if cluster_map.cluster_id != config.cluster_id:
        return f"belongs to another cluster ({cluster_map.cluster_id:.8})"
    if not cluster_map.has_quorum({state.host_id}):
        # The other voters have the current map. Reading the views would only delay the renewal of the lease.
        return ""
    folders = map(directory.node_directory, config.active_nodes)
    node_version = max((saved_map_version(folder, config.cluster_id) for folder in folders), default=0)
    # A running bus may have saved a version meanwhile. It does so before any node receives that version.
    if cluster_map.version < node_version and load_cluster_map(directory).version == cluster_map.version:
        return (
            f"is out of date (it has version {cluster_map.version}, but a node has stored version "
            f"{node_version})"
        )
    if cluster_map.version < settings_version:
        return (
            f"is out of date (it has version {cluster_map.version}, but the settings are from version "
            f"{settings_version})"
        )
    return ""


def add_members(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Add all configured nodes to the state file. The bus must not be running.

    Raises:
        StartError: the state file cannot be read or written.
    """
    try:
        initial_state.add_members(directory.path, to_planned_nodes(config, config.active_nodes))
    except (OSError, PlanError, StateFileError) as exc:
        raise StartError(f"{directory.path / initial_state.STATE_FILE_NAME}: {exc}") from exc


def has_other_hosts(directory: ClusterDirectory) -> bool:
    """True if the state file lists other hosts. False if it cannot be read."""
    return multi_host_state(directory) is not None


def has_auto_placement(directory: ClusterDirectory) -> bool:
    """True if the state file records automatic placement. False if it cannot be read."""
    try:
        return load_cluster_map(directory).placement.is_auto
    except SupervisorError:
        return False


def multi_host_state(directory: ClusterDirectory) -> PersistentState | None:
    """Return the bus's persistent state if it is readable and lists other hosts, otherwise None."""
    try:
        state = load_persistent_state(directory)
    except SupervisorError:
        return None
    return state if len(state.committed_map.hosts) > 1 else None


def lease_error(directory: ClusterDirectory) -> str | None:
    """Return the error message of an expired lease (possibly empty), or None if writes are allowed.

    Raises:
        OSError: the lease page cannot be read.
    """
    until_ms, text = read_page(directory.path)
    return text if until_ms is not None and until_ms <= clock.boottime_ms() else None


def min_replica_count(directory: ClusterDirectory, config: ClusterConfig) -> int:
    """Return the lowest replica count of any shard with slots or a port, across all hosts."""
    if not directory.config_file.exists():
        return config.replicas
    try:
        cluster_map = load_cluster_map(directory)
    except SupervisorError:
        # `status` and the start of the bus report an unreadable state file.
        return config.replicas
    shards = [shard.shard_id for shard in cluster_map.shards if shard.slots or shard.plain_port]
    return min((len(cluster_map.members_by_shard[each]) - 1 for each in shards), default=config.replicas)


def own_host_id(directory: ClusterDirectory) -> str:
    """Return this host's id in the cluster map. Raises `SupervisorError`."""
    return load_persistent_state(directory).host_id


def recover_state(directory: ClusterDirectory, lost: Collection[str]) -> None:
    """Remove the `lost` hosts from the state, so that this host has a quorum by itself. The bus must not be
    running.

    Raises:
        StartError: the state file cannot be read or written.
    """
    path = directory.path / STATE_FILE_NAME
    try:
        state_file, state = load(path)
        state_file.save(state_without_lost_hosts(state, lost))
    except (OSError, StateFileError) as exc:
        raise StartError(f"{path}: {exc}") from exc


def to_planned_nodes(config: ClusterConfig, plans: Iterable[NodePlan]) -> list[PlannedNode]:
    """Convert node plans to the type that the bus expects."""
    return [
        PlannedNode(
            node_id=plan.node_id,
            name=plan.name,
            host=config.public_host,
            port=plan.port,
            replica_of=plan.replica_of,
            plain_port=plan.plain_port,
        )
        for plan in plans
    ]


def nodes_missing_from_config(directory: ClusterDirectory, config: ClusterConfig) -> tuple[NodePlan, ...]:
    """Return local nodes that are in the cluster map but not in `cluster.json`, which means that the file is
    stale.

    A node is added to the file before it joins, and removed only after it has left.

    Raises:
        SupervisorError: the state file cannot be read.
    """
    state = load_persistent_state(directory)
    cluster_map, known = state.committed_map, {plan.node_id for plan in config.nodes}
    return tuple(
        NodePlan(
            node_id=member.node_id,
            port=member.port,
            replica_of=None if shard.primary_id == member.node_id else shard.primary_id,
            plain_port=shard.plain_port,
        )
        for member in cluster_map.members
        if member.host_id == state.host_id and member.node_id not in known
        for shard in (cluster_map.shards_by_id[member.shard_id],)
    )


def load_cluster_map(directory: ClusterDirectory) -> ClusterMap:
    """Return this host's latest known cluster map. Raises `SupervisorError`."""
    return load_persistent_state(directory).committed_map


def load_persistent_state(directory: ClusterDirectory) -> PersistentState:
    """Read the persistent state of this host's bus. Raises `SupervisorError`."""
    try:
        _state_file, state = load(directory.path / STATE_FILE_NAME)
    except (OSError, StateFileError) as exc:
        raise SupervisorError(f"{directory.path / STATE_FILE_NAME}: {exc}") from exc
    return state

"""Creates `bus.state` for a new cluster, and rebuilds it if it has been lost."""

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

import attrs

from pycluster.cluster.consensus.persistent_state import (
    PersistentState,
    cluster_map_from_view,
    initial_cluster_map,
    initial_state,
    with_planned_members,
)
from pycluster.cluster.map.changes import apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.cluster_settings import ClusterSetting, ClusterSettings
from pycluster.cluster.map.placement import Placement
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.plan import PlanError, PlannedNode
from pycluster.cluster.view import NodeId
from pycluster.runtime import clock
from pycluster.shared_state.state_file import StateFile, load
from pycluster.shared_state.view_file import load_view

STATE_FILE_NAME = "bus.state"


class NoSavedViewError(Exception):
    """No node has saved a view of this cluster."""


class MultiHostClusterError(Exception):
    """The cluster has nodes on other hosts, which may have committed newer cluster maps than this host
    knows.
    """


def create_state(
    directory: Path,
    cluster_id: str,
    nodes: Sequence[PlannedNode],
    *,
    has_slots: bool = True,
    auto_replicas: int | None = None,
) -> None:
    """Write the state file of a new cluster. If `has_slots` is true, the slots are split among the primaries.
    With `auto_replicas`, placement is automatic with that number of replicas.

    Raises:
        PlanError: the plan is invalid.
        OSError: the file cannot be written.
    """
    host_id = clock.new_node_id()
    cluster_map = initial_cluster_map(cluster_id, nodes, host_id, new_id=clock.new_node_id)
    if auto_replicas is not None:
        cluster_map = attrs.evolve(cluster_map, placement=Placement(is_auto=True, replicas=auto_replicas))
    if not has_slots:
        cluster_map = attrs.evolve(
            cluster_map, shards=tuple(attrs.evolve(each, slots=()) for each in cluster_map.shards)
        )
    StateFile(directory / STATE_FILE_NAME).save(initial_state(cluster_map, host_id))


def add_members(directory: Path, nodes: Sequence[PlannedNode]) -> None:
    """Add the planned nodes directly to the state file. The bus must not be running.

    This is only possible while this host is the sole voter.

    Raises:
        PlanError: the nodes conflict with the cluster map, or there are other voters.
        StateFileError: the file is corrupt.
        OSError: the file cannot be read or written.
    """
    state_file, state = load(directory / STATE_FILE_NAME)
    cluster_map = with_planned_members(state.committed_map, nodes, state.host_id, new_id=clock.new_node_id)
    if cluster_map is state.committed_map:
        return
    if not cluster_map.has_quorum({state.host_id}):
        raise PlanError(
            "cannot add nodes while the bus is stopped: the cluster has other voters, which must agree"
        )
    _save_committed(state_file, state, cluster_map)


def unset_settings(directory: Path, names: Collection[str]) -> bool:
    """Remove cluster-wide settings directly from the state file. The bus must not be running.

    Returns False, and changes nothing, unless this host is the sole voter.

    Raises:
        StateFileError: the file is corrupt.
        OSError: the file cannot be read or written.
    """
    state_file, state = load(directory / STATE_FILE_NAME)
    if not state.committed_map.has_quorum({state.host_id}):
        return False
    settings = state.committed_map.settings
    present = tuple(each.name for each in settings.entries if each.name in names)
    change = ChangeSettings(since=settings.version, taken_back=present)
    cluster_map, _rejected = apply_changes(state.committed_map, [change])
    _save_committed(state_file, state, cluster_map)
    return True


def _save_committed(state_file: StateFile, state: PersistentState, cluster_map: ClusterMap) -> None:
    """Save a new cluster map version of a host that is the sole voter."""
    acceptor_state = attrs.evolve(state.acceptor_state, accepted=cluster_map)
    state_file.save(attrs.evolve(state, acceptor_state=acceptor_state, cluster_map=None))


def rebuild_state(
    directory: Path,
    cluster_id: str,
    nodes: Mapping[NodeId, Path],
    cluster_settings: Sequence[ClusterSetting] = (),
) -> int:
    """Rebuild the state file from the newest view that a node has saved, and return that view's epoch.

    The in-sync sets cannot be recovered. All nodes of a shard therefore report the position of their files,
    and the one with the most data is promoted.

    Args:
        directory: The directory of the state file.
        cluster_id: The id of the cluster.
        nodes: The directories of this host's nodes, which must be all nodes of the cluster.
        cluster_settings: The cluster-wide settings, sorted by name.

    Raises:
        NoSavedViewError: no node has saved a view.
        MultiHostClusterError: the cluster has nodes on other hosts. Rebuilding on each host would cause a
            split brain.
        OSError: the file cannot be written.
    """
    views = [view for each in nodes.values() if (view := load_view(each)) is not None]
    newest = max(
        (view for view in views if view.cluster_id == cluster_id),
        key=lambda view: view.current_epoch,
        default=None,
    )
    if newest is None:
        raise NoSavedViewError("no node has saved a view of this cluster")
    if remote_nodes := [node.name for node in newest.nodes if node.node_id not in nodes]:
        raise MultiHostClusterError(f"the cluster has nodes on other hosts, such as {remote_nodes[0]}")
    host_id = clock.new_node_id()
    cluster_map = cluster_map_from_view(newest, host_id)
    if cluster_settings:
        settings = ClusterSettings(
            version=max(each.version for each in cluster_settings), entries=tuple(cluster_settings)
        )
        # The map version must not be below the settings version, or later changes would not be recognized as
        # newer.
        version = max(cluster_map.version, settings.version)
        cluster_map = attrs.evolve(cluster_map, version=version, settings=settings)
    StateFile(directory / STATE_FILE_NAME).save(initial_state(cluster_map, host_id))
    return newest.current_epoch

"""The initial state of a new cluster, and rebuilding a lost state file."""

import os

import attrs
import pytest
from unit.cluster.plans import CLUSTER_ID, HOST_ID, node_id, plan, planned_view, run_id, shard_ids

from pycluster.cluster.consensus.persistent_state import PersistentState, initial_cluster_map
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.plan import PlanError, PlannedNode
from pycluster.cluster.view import Role
from pycluster.shared_state.initial_state import (
    STATE_FILE_NAME,
    MultiHostClusterError,
    NoSavedViewError,
    add_members,
    create_state,
    rebuild_state,
)
from pycluster.shared_state.state_file import load
from pycluster.shared_state.view_file import VIEW_FILE_NAME, load_view, save_view


def promoted_view():
    """Return a view in which node 3 has replaced node 0 as primary."""
    view = planned_view()
    old, new = view.nodes[0], view.nodes[3]
    nodes = (
        attrs.evolve(old, role=Role.REPLICA, slots=(), config_epoch=0),
        *view.nodes[1:3],
        attrs.evolve(new, role=Role.PRIMARY, slots=old.slots, config_epoch=9, run_id=run_id(3)),
        *view.nodes[4:],
    )
    return attrs.evolve(view, current_epoch=9, nodes=nodes)


def cluster_map_in(directory):
    """Return the committed cluster map from the state file in `directory`."""
    state = load(directory / STATE_FILE_NAME)[1]
    assert isinstance(state, PersistentState)
    return state.committed_map


def test_lost_state_is_rebuilt_from_the_newest_saved_view(tmp_path):
    create_state(tmp_path, CLUSTER_ID, plan())
    folders = {node_id(index): tmp_path / str(index) for index in range(6)}
    for folder in folders.values():
        folder.mkdir()
    save_view(folders[node_id(0)], planned_view())
    save_view(folders[node_id(1)], promoted_view())
    (tmp_path / STATE_FILE_NAME).unlink()
    assert rebuild_state(tmp_path, CLUSTER_ID, folders) == 9
    shard = cluster_map_in(tmp_path).shard_of(node_id(0))
    assert (shard.primary_id, shard.config_epoch) == (node_id(3), 9)
    # It is unknown which node was up to date, so all of them must report their data.
    assert (shard.primary, [run.node_id for run in shard.in_sync_set]) == (None, [node_id(0)])


def test_rebuild_ignores_damaged_views_and_views_of_other_clusters(tmp_path):
    save_view(tmp_path, planned_view())
    with pytest.raises(NoSavedViewError):
        rebuild_state(tmp_path, "d" * 40, {node_id(0): tmp_path})
    content = (tmp_path / VIEW_FILE_NAME).read_bytes()
    for length in range(0, len(content), 7):
        (tmp_path / VIEW_FILE_NAME).write_bytes(content[:length])
        assert load_view(tmp_path) is None
    with pytest.raises(NoSavedViewError):
        rebuild_state(tmp_path, CLUSTER_ID, {node_id(0): tmp_path, node_id(1): tmp_path / "nowhere"})


def test_view_is_fsynced_before_it_replaces_the_previous_view(tmp_path, monkeypatch):
    save_view(tmp_path, planned_view())
    previous, visible_at_fsync = load_view(tmp_path), []
    monkeypatch.setattr(os, "fsync", lambda _descriptor: visible_at_fsync.append(load_view(tmp_path)))
    save_view(tmp_path, promoted_view())
    # The file is synced before the rename, and the directory after it.
    assert visible_at_fsync == [previous, promoted_view()]


def test_rebuild_is_refused_in_a_multi_host_cluster(tmp_path):
    save_view(tmp_path, planned_view())
    with pytest.raises(MultiHostClusterError, match="nodes on other hosts, such as"):
        rebuild_state(tmp_path, CLUSTER_ID, dict.fromkeys(map(node_id, range(5)), tmp_path))
    assert not (tmp_path / STATE_FILE_NAME).exists()


def plain_port_nodes(first, plain_port=6379):
    """Return a primary and a replica for a plain port, with the indexes `first` and `first + 1`."""
    return tuple(
        PlannedNode(
            node_id=node_id(index),
            name=f"node-{index}",
            host="127.0.0.1",
            port=7000 + index,
            replica_of=None if index == first else node_id(first),
            plain_port=plain_port,
        )
        for index in (first, first + 1)
    )


def test_adding_a_plain_port_shard_is_idempotent(tmp_path):
    create_state(tmp_path, CLUSTER_ID, plan())
    before = cluster_map_in(tmp_path)
    for _ in range(2):
        add_members(tmp_path, (*plan(), *plain_port_nodes(6)))
    cluster_map = cluster_map_in(tmp_path)
    assert cluster_map.version == before.version + 1
    assert cluster_map.shards[:-1] == before.shards
    added = cluster_map.shard_of(node_id(7))
    assert (added.primary_id, added.slots, added.plain_port, added.is_new) == (node_id(6), (), 6379, True)
    assert added.config_epoch == cluster_map.version
    with pytest.raises(PlanError, match="plain port has two owners"):
        add_members(tmp_path, (*plan(), *plain_port_nodes(8)))


def test_plain_port_shard_gets_no_slots(tmp_path):
    create_state(tmp_path, CLUSTER_ID, (*plan(), *plain_port_nodes(6)))
    cluster_map = cluster_map_in(tmp_path)
    assert [shard.display_name for shard in cluster_map.shards] == [
        "0-5460",
        "5461-10922",
        "10923-16383",
        "port 6379",
    ]


def test_rebuilt_state_keeps_the_plain_port(tmp_path):
    cluster_map = initial_cluster_map(
        CLUSTER_ID, (*plan(), *plain_port_nodes(6)), HOST_ID, new_id=shard_ids()
    )
    save_view(tmp_path, build_view(cluster_map, {}, version=1))
    rebuild_state(tmp_path, CLUSTER_ID, dict.fromkeys(map(node_id, range(8)), tmp_path))
    shard = cluster_map_in(tmp_path).shard_of(node_id(7))
    assert (shard.primary_id, shard.plain_port, shard.slots) == (node_id(6), 6379, ())

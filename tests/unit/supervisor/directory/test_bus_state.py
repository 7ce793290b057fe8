"""Checks of `bus.state` before the bus starts: missing, corrupt, outdated, foreign or read-only."""

from pathlib import Path

import attrs
import pytest

from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.state_file import load
from pycluster.shared_state.view_file import save_view
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory.bus_state import (
    load_cluster_map,
    nodes_missing_from_config,
    prepare_state,
    write_initial_state,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError

CONFIG = UpOptions(nodes=2, replicas=1).new_config()


@pytest.fixture
def directory(tmp_path: Path) -> ClusterDirectory:
    """The directory of a cluster whose bus has run before."""
    directory = ClusterDirectory(tmp_path)
    write_initial_state(directory, CONFIG)
    directory.bus_log.touch()
    return directory


def test_truncated_missing_or_foreign_state_is_rejected_with_rebuild_hint(
    directory: ClusterDirectory,
) -> None:
    path = directory.path / STATE_FILE_NAME
    content = path.read_bytes()
    prepare_state(directory, CONFIG)
    path.write_bytes(content[:100])
    with pytest.raises(InputError, match=r"bus\.state is corrupt .*rebuild it .*--rebuild-state`"):
        prepare_state(directory, CONFIG)
    write_initial_state(directory, UpOptions(nodes=2, replicas=1).new_config())
    with pytest.raises(InputError, match=r"bus\.state belongs to another cluster .*--rebuild-state"):
        prepare_state(directory, CONFIG)
    path.unlink()
    with pytest.raises(InputError, match=r"bus\.state is missing.*--rebuild-state"):
        prepare_state(directory, CONFIG)
    with pytest.raises(InputError, match="no node has saved a view"):
        prepare_state(directory, CONFIG, rebuild=True)
    assert not path.exists()


def test_outdated_state_is_rejected_and_rebuilt_from_saved_view(
    directory: ClusterDirectory, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster_map = load_cluster_map(directory)
    later = attrs.evolve(cluster_map, version=cluster_map.version + 3)
    folder = directory.node_directory(CONFIG.nodes[0])
    folder.mkdir(parents=True)
    save_view(folder, build_view(later, {}, version=1))
    with pytest.raises(InputError, match=r"bus\.state is out of date .*--rebuild-state"):
        prepare_state(directory, CONFIG)
    prepare_state(directory, CONFIG, rebuild=True)
    assert load_cluster_map(directory).version == later.version
    assert "up --detach --placement auto --replicas N" in capsys.readouterr().err
    prepare_state(directory, CONFIG)


def test_state_may_lag_behind_saved_view_if_there_are_other_voters(
    directory: ClusterDirectory,
) -> None:
    state_file, state = load(directory.path / STATE_FILE_NAME)
    assert isinstance(state, PersistentState)
    cluster_map = state.committed_map
    other = HostRecord(host_id="f" * 40)
    voters = (state.host_id, other.host_id)
    shared = attrs.evolve(
        cluster_map, hosts=(*cluster_map.hosts, other), voters=voters, previous_voters=voters
    )
    state_file.save(attrs.evolve(state, acceptor_state=attrs.evolve(state.acceptor_state, accepted=shared)))
    folder = directory.node_directory(CONFIG.nodes[0])
    folder.mkdir(parents=True)
    save_view(folder, build_view(attrs.evolve(cluster_map, version=cluster_map.version + 3), {}, version=1))
    prepare_state(directory, CONFIG)


def test_nodes_missing_from_outdated_config_are_found_in_state(
    directory: ClusterDirectory,
) -> None:
    assert nodes_missing_from_config(directory, CONFIG) == ()
    replica = CONFIG.nodes[1]
    assert nodes_missing_from_config(directory, CONFIG.without_nodes([replica.node_id])) == (replica,)


def test_unwritable_state_is_rejected_before_startup(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Patch `open`, because file permissions have no effect if the tests run as root.
    real_open = Path.open

    def failing_open(path: Path, mode: str = "r", *arguments: object, **options: object) -> object:
        if path.name == STATE_FILE_NAME and "+" in mode:
            raise PermissionError(13, "Permission denied")
        return real_open(path, mode, *arguments, **options)  # type: ignore[call-overload]

    monkeypatch.setattr(Path, "open", failing_open)
    with pytest.raises(SupervisorError, match=r"cannot use .*bus\.state: Permission denied") as refused:
        prepare_state(directory, CONFIG)
    assert not isinstance(refused.value, InputError)

"""A primary that runs an older version is switched over before it is stopped."""

import json
from pathlib import Path

import attrs
import hiredis
import pytest

from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.bus_state import load_cluster_map, write_initial_state
from pycluster.supervisor.directory.formats import pid_record
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.connections.probe import Target
from pycluster.supervisor.processes.shutdown import restart
from pycluster.supervisor.processes.shutdown.restart import runs_other_version, switch_over_early

CONFIG = ClusterConfig.new(host="127.0.0.1", port=7000, nodes=2, replicas=1, settings={}, log_format="text")
PRIMARY, REPLICA = CONFIG.nodes


@pytest.fixture
def directory(tmp_path: Path) -> ClusterDirectory:
    directory = ClusterDirectory(tmp_path / "data")
    directory.make_directory()
    write_initial_state(directory, CONFIG)
    directory.create_cluster_files(CONFIG)
    return directory


@pytest.mark.parametrize(
    ("node", "in_sync_count", "reply", "is_promoted"),
    [
        (PRIMARY, 1, "OK", True),
        (PRIMARY, 1, hiredis.ReplyError("ERR no"), False),
        (PRIMARY, 0, None, False),
        (REPLICA, 1, None, False),
    ],
)
def test_switchover_promotes_only_an_in_sync_replica(
    directory: ClusterDirectory,
    monkeypatch: pytest.MonkeyPatch,
    node: NodePlan,
    in_sync_count: int,
    reply: object,
    is_promoted: bool,
) -> None:
    cluster_map = load_cluster_map(directory)
    replica = Incarnation(node_id=REPLICA.node_id, run_id="b" * 40)
    shards = tuple(attrs.evolve(each, in_sync_set=(replica,) * in_sync_count) for each in cluster_map.shards)
    contacted_ports: list[int] = []

    def execute(target: Target, _commands: object, *, timeout_s: float) -> list[object]:
        contacted_ports.append(target.port)
        return [reply]

    monkeypatch.setattr(
        restart, "load_cluster_map", lambda _directory: attrs.evolve(cluster_map, shards=shards)
    )
    monkeypatch.setattr(restart, "execute", execute)
    assert switch_over_early(directory, CONFIG, node) is is_promoted
    assert contacted_ports == ([] if reply is None else [REPLICA.port])


def test_node_of_the_previous_release_is_detected_as_another_version(directory: ClusterDirectory) -> None:
    record = directory.node_record_file(PRIMARY)
    record.write_text(json.dumps(pid_record() | {"version": "0.6.0"}))
    assert runs_other_version(directory, PRIMARY)
    record.write_text(json.dumps(pid_record()))
    assert not runs_other_version(directory, PRIMARY)

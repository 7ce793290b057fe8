"""`recover` and `up` describe the replicas that a cluster really has or will get."""

from pathlib import Path

import attrs
from support.layouts import even_cluster
from unit.cluster.plans import planned_cluster_map
from unit.cluster.test_recovery import LOST, two_host_cluster_map

from pycluster.cli.commands.up_output import replicas_warnings
from pycluster.cli.slots.auto_placement import describe_rebuild
from pycluster.cluster.map.changes import SetHostFenced, apply_changes
from pycluster.cluster.messages.requests import RequestDone
from pycluster.cluster.placement.messages import PlacementState
from pycluster.supervisor.changes.options.host_options import HostOptions
from pycluster.supervisor.changes.options.placement_options import PlacementOptions
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory.bus_state import write_initial_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.connections.placement_requests import PlacementClient


def rebuild_lines(fill: float, cluster_map=None) -> list[str]:
    """Return the output for three hosts, of which the third is lost."""
    layout = even_cluster(3, 2, nodes=2, fill=fill).with_leaving_hosts(["2"])
    shards = []
    for shard in layout.shards:
        lost = (attrs.evolve(node, is_up=False, is_synced=False) for node in shard.nodes if node.is_leaving)
        shards.append(attrs.evolve(shard, nodes=(*shard.staying_nodes, *lost)))
    state = PlacementState(
        request_id=0,
        cluster_map=cluster_map or planned_cluster_map(),
        layout=attrs.evolve(layout, shards=tuple(shards)),
    )
    return describe_rebuild(PlacementClient(lambda _request: state))


def test_recover_promises_a_rebuild_only_if_the_data_fits() -> None:
    assert rebuild_lines(0.1) == ["the lost replicas are being rebuilt"]
    assert "lack the nodes or the memory" in rebuild_lines(0.86)[0]


def test_recover_names_another_host_that_pauses_the_rebuild() -> None:
    cluster_map, _rejected = apply_changes(
        two_host_cluster_map(), [SetHostFenced(host_id=LOST, is_fenced=True)]
    )
    [line] = rebuild_lines(0.1, cluster_map)
    assert f"other hosts are down: {LOST:.8}" in line


def test_recover_reports_a_coordinator_that_does_not_reply() -> None:
    client = PlacementClient(lambda _request: RequestDone(request_id=0, problem="no coordinator"))
    assert describe_rebuild(client) == [
        "warning: the rebuild of the lost replicas has not started: no coordinator"
    ]


def test_up_reports_fewer_replicas_than_requested(tmp_path: Path) -> None:
    auto = UpOptions(
        nodes=2, replicas=2, placement=PlacementOptions("auto", 2), hosts=HostOptions(bus_port=17000)
    )
    first, manual = (ClusterDirectory(tmp_path / name) for name in ("first", "manual"))
    for directory in (first, manual):
        directory.path.mkdir()
        write_initial_state(directory, auto.new_config(), is_auto=directory is first)
    assert replicas_warnings(auto, first) == ["--replicas 2 is not met yet: a shard has 1 replica"]
    [warning] = replicas_warnings(UpOptions(replicas=2), manual)
    assert warning.startswith("--replicas 2 has no effect: a shard has 1 replica; to change the number")
    assert replicas_warnings(UpOptions(replicas=1), manual) == []

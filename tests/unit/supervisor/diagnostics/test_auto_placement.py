"""The checks that the command line makes before automatic placement moves anything."""

from pathlib import Path
from unittest.mock import Mock

import attrs
import click
import pytest
from support.layouts import GIB, even_cluster, host_nodes, with_spares
from unit.cluster.plans import planned_cluster_map

from pycluster.cli.commands.up_output import config_warnings, replicas_warnings
from pycluster.cli.slots.auto_placement import describe_effect, describe_steps
from pycluster.cli.slots.host_drain import preview_drain
from pycluster.cluster.map.placement import MANUAL_PLACEMENT, Placement
from pycluster.cluster.placement.assessment import describe_weaknesses, missing_replicas
from pycluster.cluster.placement.layout import Layout, Shard
from pycluster.cluster.placement.messages import PlacementState
from pycluster.cluster.placement.preview import with_shared_port_replicas
from pycluster.cluster.placement.steps import MoveSlots
from pycluster.supervisor.changes.options.host_options import HostOptions
from pycluster.supervisor.changes.options.placement_options import PlacementOptions
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.procedure import plan_options
from pycluster.supervisor.diagnostics import auto_placement
from pycluster.supervisor.diagnostics.auto_placement import PlacementReport, check_replica_counts
from pycluster.supervisor.directory.bus_state import load_cluster_map, write_initial_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError


def state_of(layout: Layout) -> PlacementState:
    return PlacementState(request_id=0, cluster_map=planned_cluster_map(), layout=layout)


@pytest.mark.parametrize(("nodes", "replicas", "shards"), [(1, 1, 1), (2, 2, 1), (4, 2, 2), (6, 2, 2)])
def test_first_host_needs_no_complete_shards(nodes: int, replicas: int, shards: int) -> None:
    hosts, placement = HostOptions(bus_port=17000), PlacementOptions("auto", replicas)
    config = UpOptions(nodes=nodes, replicas=replicas, hosts=hosts, placement=placement).new_config()
    assert (config.replicas, sum(node.replica_of is None for node in config.nodes)) == (replicas, shards)


def test_drain_is_refused_if_the_data_does_not_fit() -> None:
    with pytest.raises(InputError, match="does not fit on the other hosts, so nothing was moved"):
        preview_drain(state_of(even_cluster(3, 2, nodes=2, fill=0.7)), ["2"], is_forced=True)


def test_drain_of_the_last_host_of_a_zone_needs_force() -> None:
    state = state_of(even_cluster(3, 3, nodes=3, zones=3, fill=0.1))
    state = attrs.evolve(state, layout=with_spares(state.layout, host_nodes(3, 3, "z0")))
    with pytest.raises(InputError, match="in 2 zones instead of 3"):
        preview_drain(state, ["2"], is_forced=False)
    assert preview_drain(state, ["2"], is_forced=True).steps


def test_drain_whose_plan_stops_before_the_slots_are_balanced_needs_force() -> None:
    layout = even_cluster(4, 2, nodes=2, fill=0.3)
    heavy = next(shard for shard in layout.shards if all(node.host_id != "3" for node in shard.nodes))
    shards = (
        attrs.evolve(each, data_bytes=int(0.89 * GIB)) if each is heavy else each for each in layout.shards
    )
    state = state_of(attrs.evolve(layout, shards=tuple(shards)))
    with pytest.raises(InputError, match=r"nothing was moved, .* stop after the drain: .* lacks the room"):
        preview_drain(state, ["3"], is_forced=False)
    assert preview_drain(state, ["3"], is_forced=True).steps


def cluster_with_a_port(fill: float) -> PlacementState:
    """Return four hosts with two equal nodes each. Hosts 0 and 3 also have a node of a port."""
    layout = even_cluster(4, 2, nodes=2, fill=fill)
    port = Shard(shard_id="port", plain_port=6379, nodes=(host_nodes(0, 3)[2], host_nodes(3, 3)[2]))
    port = attrs.evolve(port, nodes=tuple(attrs.evolve(node, zone="z0") for node in port.nodes))
    return state_of(attrs.evolve(layout, shards=(*layout.shards, port)))


@pytest.mark.parametrize("fill", [0.6, 0.67], ids=["the slots do not fit", "all hosts refuse the replica"])
def test_drain_needs_force_if_a_new_port_replica_leaves_too_little_of_the_cache(fill: float) -> None:
    state = cluster_with_a_port(fill)
    assert preview_drain(state, ["3"], is_forced=False).steps
    with pytest.raises(InputError, match="would not fit in the smaller shares of --cache"):
        preview_drain(state, ["3"], is_forced=False, shares_cache=True)
    assert preview_drain(state, ["3"], is_forced=True, shares_cache=True).steps


@pytest.mark.parametrize(("host", "fill"), [("3", 0.4), ("2", 0.6)], ids=["new replica", "no new replica"])
def test_drain_is_accepted_if_the_data_fits_in_the_shares_of_the_cache(host: str, fill: float) -> None:
    assert preview_drain(cluster_with_a_port(fill), [host], is_forced=False, shares_cache=True).steps


def test_drain_needs_force_if_the_backlogs_leave_too_little_of_the_smaller_shares() -> None:
    state = cluster_with_a_port(0.4)
    members = [Mock(node_id=node_id, maxmemory_bytes=3 * GIB // 2) for node_id in state.layout.nodes_by_id]
    with_backlogs = attrs.evolve(state, cluster_map=Mock(members=members))
    with pytest.raises(InputError, match="would not fit in the smaller shares of --cache"):
        preview_drain(with_backlogs, ["3"], is_forced=False, shares_cache=True)


@pytest.mark.parametrize(
    ("limit_mib", "capacity_mib", "expected_mib"),
    [(96, 86, 54), (48, 38, 24), (24, 18, 12), (48, 28, 16)],
    ids=["default backlog", "newly capped", "already capped", "configured backlog"],
)
def test_smaller_share_has_the_backlog_that_the_engine_would_use(
    limit_mib, capacity_mib, expected_mib
) -> None:
    layout = cluster_with_a_port(0).layout
    shards = (
        attrs.evolve(
            each, nodes=tuple(attrs.evolve(it, capacity_bytes=capacity_mib << 20) for it in each.nodes)
        )
        for each in layout.shards
    )
    layout = attrs.evolve(layout, shards=tuple(shards)).with_leaving_hosts(["3"])
    smaller = with_shared_port_replicas(layout, dict.fromkeys(layout.nodes_by_id, limit_mib << 20))
    assert smaller is not None
    capacities = {node.capacity_bytes for node in smaller.nodes_by_id.values()}
    assert capacities == {capacity_mib << 20, expected_mib << 20}


def test_replicas_on_a_draining_host_are_not_reported_as_missing() -> None:
    assert not list(describe_weaknesses(even_cluster(3, 2, nodes=2, fill=0.7).with_leaving_hosts(["2"])))


def test_missing_replicas_are_reported_with_rebalance_once_the_data_fits() -> None:
    fits, full = (attrs.evolve(even_cluster(3, 2, nodes=2, fill=fill), copies=3) for fill in (0.1, 0.8))
    assert list(describe_weaknesses(fits)) == ["3 shards have fewer replicas than declared; run `rebalance`"]
    assert list(describe_weaknesses(full)) == [missing_replicas(full)]
    assert "as the data does not fit; join another host, lower --replicas, or raise" in missing_replicas(full)


def test_spares_are_reported_with_the_zone_that_needs_a_host() -> None:
    assert not list(describe_weaknesses(even_cluster(2, 2, nodes=2, zones=2)))
    [line] = describe_weaknesses(even_cluster(3, 2, nodes=2, zones=2))
    assert line.startswith("2 nodes are spare")
    assert line.endswith("join a host in zone z1")
    layout = with_spares(even_cluster(3, 3, nodes=3, zones=3), host_nodes(3, 2, "z0"))
    [line] = describe_weaknesses(layout)
    assert line.endswith("join a host in each of the zones z1, z2")


def test_doctor_notes_the_weaknesses_that_status_reports() -> None:
    notes = tuple(describe_weaknesses(attrs.evolve(even_cluster(2, 2, nodes=2), copies=10)))
    report = PlacementReport(replicas=9, replicas_min=1, is_done=True, draining=(), notes=notes)
    summary, line = report.lines()
    assert summary.endswith("9 replicas per shard: not met, as a shard has 1 running replica")
    [finding] = report.findings()
    assert finding.is_note
    assert str(finding) == line.replace("; ", "; remedy: ")


def test_more_replicas_report_the_lost_capacity_or_that_the_data_does_not_fit() -> None:
    fits, full = (attrs.evolve(even_cluster(3, 2, nodes=2, fill=fill), copies=3) for fill in (0.1, 0.8))
    assert describe_effect(fits) == [
        "the plan leads from 3 shards with a capacity of 3072 MiB to 2 shards with a capacity of 2048 MiB"
    ]
    assert "does not fit" in describe_effect(full)[1]
    _effect, weakness = describe_effect(attrs.evolve(fits, copies=10))
    assert "fewer replicas than declared" in weakness


def test_plan_lists_the_slots_that_move_between_two_primaries_once() -> None:
    state = state_of(even_cluster(3, 2, nodes=2, fill=0.1))
    preview = preview_drain(state, ["2"], is_forced=True)
    moves = [step.slots_count for step in preview.steps if isinstance(step, MoveSlots)]
    lines = describe_steps(preview, state.cluster_map)
    counts = [int(line.split()[0]) for line in lines if "slots move" in line]
    assert len(counts) == 2 < len(moves)
    assert sum(counts) == sum(moves)


def test_doctor_points_out_a_shard_with_far_more_replicas_than_requested() -> None:
    assert not list(check_replica_counts(planned_cluster_map(4, 3), 0, str))
    [finding] = check_replica_counts(planned_cluster_map(12, 11), 1, str)
    assert finding.problem.startswith("11 replicas")
    assert finding.command == "up --placement auto --replicas 1"


@pytest.mark.parametrize(
    ("options", "changes_manual", "changes_auto"),
    [
        (PlacementOptions(), False, False),
        (PlacementOptions("manual"), False, True),
        (PlacementOptions("auto", 1), True, False),
        (PlacementOptions("auto", 2), True, True),
    ],
)
def test_repeated_placement_options_change_nothing(
    options: PlacementOptions, changes_manual: bool, changes_auto: bool
) -> None:
    assert options.differs_from(MANUAL_PLACEMENT) == changes_manual
    assert options.differs_from(Placement(is_auto=True, replicas=1)) == changes_auto


def test_original_replicas_option_is_accepted_with_a_warning_after_a_change(tmp_path: Path) -> None:
    directory, config = ClusterDirectory(tmp_path), UpOptions(nodes=6, replicas=1).new_config()
    write_initial_state(directory, attrs.evolve(config, replicas=2), is_auto=True)
    [warning] = replicas_warnings(UpOptions(replicas=1), directory)
    assert warning.startswith("--replicas 1 has no effect")
    assert "automatic placement with --replicas 2" in warning
    for options in (
        UpOptions(),
        UpOptions(replicas=2),
        UpOptions(replicas=1, placement=PlacementOptions("auto", 1)),
    ):
        assert replicas_warnings(options, directory) == []


@pytest.mark.parametrize("replicas", [1, 2])
def test_ack_warning_counts_the_declared_replicas(replicas: int, tmp_path: Path) -> None:
    directory, hosts = ClusterDirectory(tmp_path), HostOptions(bus_port=17000)
    placement, settings = PlacementOptions("auto", replicas), {"consistency": "acknowledged"}
    options = UpOptions(nodes=2, replicas=replicas, hosts=hosts, placement=placement, settings=settings)
    plan = plan_options(directory, options, is_running=False)
    write_initial_state(directory, plan.config, is_auto=True)
    directory.config_file.touch()
    existing = attrs.evolve(plan.seen, cluster_map=load_cluster_map(directory))
    for given, seen in ((options, plan.seen), (UpOptions(), existing)):
        with click.Context(click.Command("up")):
            notes = config_warnings(tmp_path, plan.config, given, seen)
        assert any("the only replica" in note for note in notes) == (replicas == 1)


@pytest.mark.parametrize(("is_throttled", "notes"), [(False, ("run recover",)), (True, ())])
def test_throttled_host_does_not_advise_recover(
    monkeypatch: pytest.MonkeyPatch, is_throttled: bool, notes: tuple[str, ...]
) -> None:
    host = Mock()
    host.state.committed_map.hosts_by_id = {host.state.host_id: None}
    report = auto_placement.PlacementReport(replicas=1, replicas_min=0, is_done=True, draining=())
    monkeypatch.setattr(auto_placement, "local_client", Mock())
    monkeypatch.setattr(auto_placement, "report_of", Mock(return_value=report))
    monkeypatch.setattr(auto_placement, "describe_undrained_hosts", Mock(return_value=["run recover"]))
    monkeypatch.setattr(auto_placement, "is_bus_throttled", lambda _host: is_throttled)
    assert auto_placement.placement_report(host) == attrs.evolve(report, notes=notes)

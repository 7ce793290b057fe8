"""Which zones and hosts `status` and `doctor` report as safe to lose."""

from types import SimpleNamespace
from unittest.mock import Mock

import attrs
import pytest
from unit.cluster.plans import incarnation_of, planned_cluster_map, run_id

from pycluster.cli.commands.recover import describe_reachable_hosts
from pycluster.cli.slots.host_drain import quorum_warning
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.map.placement import Placement
from pycluster.cluster.map.placement_changes import SetGoals, fingerprint
from pycluster.cluster.map.shard_changes import CreateShard
from pycluster.cluster.placement.layout import Layout
from pycluster.cluster.placement.messages import PlacementState
from pycluster.supervisor.diagnostics.auto_placement import describe_undrained_hosts, report_of
from pycluster.supervisor.diagnostics.fault_tolerance import (
    check_fault_tolerance,
    check_recorded_zone,
    describe_fault_tolerance,
    describe_single_zone,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.metrics.cluster_samples import add_host_metrics
from pycluster.supervisor.metrics.exposition import MetricsPage
from pycluster.supervisor.monitoring import host


def zoned_map(
    zones: str, *, nodes: int, in_sync: tuple[int, ...], voters: tuple[int, ...] = (0, 1, 2)
) -> ClusterMap:
    """Return one shard with node `n` on host `n`, whose zone is `zones[n]`, or none for `-`."""
    hosts = tuple(HostRecord(host_id=str(n) * 40, zone=zone.strip("-")) for n, zone in enumerate(zones))
    planned, voter_ids = planned_cluster_map(nodes, nodes - 1), tuple(hosts[n].host_id for n in voters)
    shard = attrs.evolve(
        planned.shards[0], primary_run_id=run_id(0), in_sync_set=tuple(map(incarnation_of, in_sync))
    )
    members = tuple(attrs.evolve(each, host_id=hosts[n].host_id) for n, each in enumerate(planned.members))
    return attrs.evolve(
        planned, hosts=hosts, members=members, shards=(shard,), voters=voter_ids, previous_voters=voter_ids
    )


def report(cluster_map: ClusterMap, ack_replicas: int) -> list[str]:
    findings = check_fault_tolerance(cluster_map, ack_replicas)
    return [*describe_fault_tolerance(cluster_map, ack_replicas, set()), *map(str, findings)]


def test_three_zones_with_a_standby_tolerate_any_loss():
    cluster_map = zoned_map("abca", nodes=4, in_sync=(1, 2))
    assert report(cluster_map, 1) == [
        "can lose any one of the zones a, b, c",
        "can lose any one host",
    ]


def test_two_zones_need_a_witness():
    safe, _hosts, weakness = report(zoned_map("aab", nodes=3, in_sync=(1, 2)), 0)
    assert safe == "can lose zone b"
    assert weakness.startswith("cannot lose zone a: the remaining voters would have no quorum")
    assert weakness.endswith("--zone NAME` in a third zone")


def test_shard_confined_to_one_zone_needs_a_replica_elsewhere():
    cluster_map = zoned_map("aabc", nodes=2, in_sync=(1,), voters=(1, 2, 3))
    loss, acks = report(cluster_map, 1)[2:]
    assert loss.startswith("cannot lose zone a: 0-16383 would have no node left")
    assert acks.startswith("0-16383: writes are acknowledged within the primary's zone")
    assert all("add-node --replica-of" in line for line in (loss, acks))


def test_member_in_the_primary_zone_prevents_a_failover_only_in_acknowledged_mode():
    cluster_map = zoned_map("abca", nodes=4, in_sync=(1, 3))
    assert "too few in-sync replicas to fail over" in report(cluster_map, 1)[2]
    assert len(report(cluster_map, 0)) == 2


def test_sole_replica_cannot_acknowledge_writes_after_a_loss():
    lines = report(zoned_map("---", nodes=2, in_sync=(1,)), 1)
    assert lines[0] == "can lose host 22222222"
    assert [line.partition(";")[0] for line in lines[1:]] == [
        f"cannot lose host {digit * 8}: 0-16383 would have too few replicas to acknowledge writes"
        for digit in "01"
    ]


def test_unlabelled_hosts_count_as_one_zone():
    text = "\n".join(report(zoned_map("a--", nodes=3, in_sync=(1, 2)), 0))
    assert "cannot lose the hosts without a zone: the remaining voters would have no quorum" in text
    assert "up --zone NAME" in text


def test_hosts_in_one_zone_or_without_labels_are_reported_as_unprotected():
    unlabelled, one, two = (
        describe_single_zone(zoned_map(zones, nodes=2, in_sync=(1,))) for zones in ("---", "aaa", "aab")
    )
    assert "no host has a zone label" in unlabelled[0]
    assert one[0].startswith("not protected against the loss of zone a")
    assert not two


def test_pods_that_stopped_without_a_drain_are_reported_even_without_a_quorum():
    cluster_map = zoned_map("abc", nodes=3, in_sync=(1, 2))
    assert not list(describe_undrained_hosts(cluster_map, {}, is_pod=True))
    problems = {digit * 40: "unreachable: connection refused" for digit in "12"}
    hosts, hint = describe_undrained_hosts(cluster_map, problems, is_pod=True)
    assert hosts.startswith("2 hosts down without a drain (11111111, 22222222)")
    assert "recover --lost 11111111 --lost 22222222`" in hosts
    assert hint.endswith("lower `replicas` with `helm upgrade`")
    assert list(describe_undrained_hosts(cluster_map, problems, is_pod=False)) == [hosts]


def test_fenced_host_counts_as_lost_already():
    cluster_map = zoned_map("abc", nodes=3, in_sync=(1, 2))
    hosts = (*cluster_map.hosts[:2], attrs.evolve(cluster_map.hosts[2], is_fenced=True))
    lines = report(attrs.evolve(cluster_map, hosts=hosts), 0)
    assert [line.partition(":")[0] for line in lines] == ["cannot lose zone a", "cannot lose zone b"]


@pytest.mark.parametrize(
    ("replicas", "is_fenced", "remedy"),
    [(1, True, "start the unreachable hosts"), (0, False, "--replicas 1`"), (1, False, "remedy: join a")],
)
def test_remedy_awaits_no_plan_when_none_can_run(replicas: int, is_fenced: bool, remedy: str) -> None:
    cluster_map = zoned_map("abcd" if is_fenced else "aabc", nodes=2, in_sync=(1,), voters=(0, 2, 3))
    first, second, *others = cluster_map.hosts
    cluster_map = attrs.evolve(
        cluster_map,
        hosts=(first, attrs.evolve(second, is_fenced=is_fenced), *others),
        placement=Placement(is_auto=True, replicas=replicas),
    )
    cluster_map = SetGoals(planned_for=fingerprint(cluster_map), goals=None).apply(cluster_map)
    assert remedy in str(next(check_fault_tolerance(cluster_map, 0)))
    placement = report_of(
        PlacementState(request_id=0, cluster_map=cluster_map, layout=Layout(copies=1, shards=()))
    )
    assert placement.progress == ("not met, as a shard has 0 running replicas" if is_fenced else "complete")


@pytest.mark.parametrize(
    ("zones", "nodes", "replicas", "remedy"),
    [
        (
            "abb",
            2,
            1,
            "join a host in another zone, and then run `pycluster up --placement auto --replicas 2`",
        ),
        ("abb", 3, 2, "join a host in another zone"),
        ("abc", 2, 1, "run `pycluster up --placement auto --replicas 2`"),
        ("abc", 2, 2, "run `pycluster rebalance`, and join a host in another zone if that is not enough"),
    ],
)
def test_remedy_for_a_zone_depends_on_the_zones_with_nodes(
    zones: str, nodes: int, replicas: int, remedy: str
):
    cluster_map = zoned_map(zones, nodes=3, in_sync=(1,))
    if nodes == 2:
        cluster_map = CreateShard(node_id=cluster_map.members[2].node_id, shard_id="f" * 40).apply(
            cluster_map
        )
    cluster_map = attrs.evolve(cluster_map, placement=Placement(is_auto=True, replicas=replicas))
    cluster_map = SetGoals(planned_for=fingerprint(cluster_map), goals=None).apply(cluster_map)
    finding = next(each for each in check_fault_tolerance(cluster_map, 1) if "acknowledge" in each.problem)
    assert str(finding.remedy) == remedy.replace("pycluster", program_name())


@pytest.mark.parametrize(
    ("zones", "leaving", "warning"),
    [("abca", 2, "fewer than three zones"), ("abca", 3, ""), ("---", 2, "only one voter"), ("----", 3, "")],
)
def test_drain_warns_if_it_weakens_the_quorum(zones: str, leaving: int, warning: str) -> None:
    text = quorum_warning(zoned_map(zones, nodes=2, in_sync=(1,)), [str(leaving) * 40])
    assert text.removeprefix("warning: ").partition(" remain")[0] == warning


def test_failed_nodes_on_reachable_hosts_provide_no_redundancy() -> None:
    cluster_map = zoned_map("---", nodes=2, in_sync=(1,))
    failed = {each.node_id for each in cluster_map.members}
    assert describe_fault_tolerance(cluster_map, 0, failed) == ["can lose host 22222222"]
    state = PlacementState(request_id=0, cluster_map=cluster_map, layout=Layout(copies=1, shards=()))
    assert (report_of(state).replicas_min, report_of(state, failed).replicas_min) == (1, 0)


def test_recover_warns_about_reachable_hosts_only() -> None:
    cluster_map = zoned_map("abc", nodes=2, in_sync=(1,))
    lost = [cluster_map.hosts[1], attrs.evolve(cluster_map.hosts[2], is_fenced=True)]
    [line] = describe_reachable_hosts(cluster_map, lost)
    assert "host 11111111 was reachable" in line


def test_label_that_has_not_reached_the_map_is_reported():
    cluster_map = zoned_map("---", nodes=2, in_sync=(1,))
    assert [len(list(check_recorded_zone(cluster_map, "0" * 40, zone))) for zone in ("", "a")] == [0, 1]


def test_metric_marks_the_zones_whose_loss_stops_writes(tmp_path, monkeypatch):
    state = SimpleNamespace(committed_map=zoned_map("aab", nodes=3, in_sync=(1, 2)))
    monkeypatch.setattr(host, "load_persistent_state", lambda _directory: state)
    page = MetricsPage()
    add_host_metrics(page.series(), host.HostState(ClusterDirectory(tmp_path), Mock(ack_replicas=0)))
    assert [line for line in page.encode().decode().splitlines() if line.startswith("pycluster_zone")] == [
        'pycluster_zone_loss_tolerated{zone="a"} 0',
        'pycluster_zone_loss_tolerated{zone="b"} 1',
    ]

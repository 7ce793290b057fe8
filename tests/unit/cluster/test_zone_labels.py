"""How the zone that a host reports reaches the cluster map."""

import attrs
import pytest
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.map.changes import AddHost, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.map.host_changes import SetHostZone
from pycluster.cluster.messages.peers import HostReport
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.wire import to_plain

OTHER = "b" * 40
CLUSTER_MAP = apply_changes(planned_cluster_map(), [AddHost(host=HostRecord(host_id=OTHER))])[0]


def zones_after(cluster_map: ClusterMap, reported: dict[str, str | None]) -> list[str]:
    controller = Controller(FailoverRules(node_timeout_ms=1_000))
    controller.handle_cluster_map(cluster_map)
    for host_id, zone in reported.items():
        controller.handle_report(host_id, HostReport(seq=1, incarnations=(), exited=(), zone=zone))
    changed, rejected = apply_changes(cluster_map, controller.reconcile(now_ms=0)[0])
    assert not rejected
    return [host.zone for host in changed.hosts]


def test_host_without_a_zone_is_encoded_as_in_earlier_releases():
    assert "zone" not in to_plain(HostRecord(host_id=OTHER))


def test_reported_zones_enter_the_map():
    assert zones_after(CLUSTER_MAP, {HOST_ID: "a", OTHER: ""}) == ["a", ""]


def test_first_zone_does_not_wait_for_a_silent_host():
    assert zones_after(CLUSTER_MAP, {HOST_ID: "a"}) == ["a", ""]


def test_silent_host_keeps_its_zone_and_does_not_delay_later_changes():
    zoned, _ = apply_changes(CLUSTER_MAP, [SetHostZone(host_id=OTHER, zone="b")])
    assert zones_after(zoned, {HOST_ID: "a"}) == ["a", "b"]


def test_overlong_zone_is_invalid():
    with pytest.raises(ValueError, match="zone"):
        attrs.evolve(CLUSTER_MAP.hosts[0], zone="a" * 256)

"""Events derived from the difference between two versions of the cluster map."""

import attrs
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.supervisor.diagnostics.events import events_between

OTHER, THIRD = "b" * 40, "c" * 40


def describe_events(before, after):
    return [str(each) for each in events_between(before, after, unix_ms=1)]


def test_host_fencing_and_voter_changes_produce_events():
    hosts = tuple(
        HostRecord(host_id=host_id, bus_host=f"10.0.0.{number}", bus_port=17000)
        for number, host_id in enumerate((HOST_ID, OTHER, THIRD), 1)
    )
    healthy = attrs.evolve(planned_cluster_map(), hosts=hosts, voters=(HOST_ID, OTHER, THIRD))
    lost = attrs.evolve(
        healthy, hosts=(*hosts[:2], attrs.evolve(hosts[2], is_fenced=True)), voters=(HOST_ID,)
    )
    assert describe_events(healthy, healthy) == []
    assert describe_events(healthy, lost) == [
        "host 10.0.0.3 is down: unreachable",
        "the voters are now 10.0.0.1: removed 10.0.0.2, 10.0.0.3",
    ]
    assert describe_events(lost, healthy) == [
        "host 10.0.0.3 is back",
        "the voters are now 10.0.0.1, 10.0.0.2, 10.0.0.3",
    ]

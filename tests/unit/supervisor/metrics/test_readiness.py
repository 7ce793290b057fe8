"""Conditions under which a host reports that it is ready for clients."""

import attrs
import pytest
from unit.cluster.plans import node_id, planned_cluster_map, planned_view, run_id
from unit.supervisor.monitoring.test_redundancy import CLUSTER_MAP

from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.map.host_changes import RemoveHost
from pycluster.cluster.map.placement import Placement
from pycluster.cluster.view import Health, NodeRecord
from pycluster.supervisor.metrics.readiness import membership_problems, orphaned_replicas, readiness_problems

HOST_IDS = tuple(str(number) * 40 for number in range(4))
PRIMARY, REPLICA = planned_view(2, 1).nodes
ONLINE_PRIMARY = attrs.evolve(PRIMARY, health=Health.ONLINE, run_id=run_id(0))
IN_SYNC_REPLICA = attrs.evolve(REPLICA, health=Health.ONLINE, run_id=run_id(1), is_in_sync=True)
REPLICA_NOT_READY = "7001 is not in sync or not serving yet"


def problems(*nodes: NodeRecord, local_index: int = 1) -> list[str]:
    return list(readiness_problems({node.node_id: node for node in nodes}, [node_id(local_index)]))


def test_host_is_ready_with_primary_or_in_sync_replica():
    assert problems(ONLINE_PRIMARY, IN_SYNC_REPLICA, local_index=0) == []
    assert problems(ONLINE_PRIMARY, IN_SYNC_REPLICA) == []


def test_host_is_not_ready_while_replica_is_syncing_or_unresponsive():
    assert problems(ONLINE_PRIMARY, attrs.evolve(IN_SYNC_REPLICA, is_in_sync=False)) == [REPLICA_NOT_READY]
    assert problems(ONLINE_PRIMARY, attrs.evolve(IN_SYNC_REPLICA, health=Health.PFAIL)) == [REPLICA_NOT_READY]


def test_host_is_not_ready_before_primary_is_promoted():
    assert problems(attrs.evolve(ONLINE_PRIMARY, run_id=None), local_index=0) == [
        "7000 is not in sync or not serving yet"
    ]


def test_replica_on_its_primarys_host_does_not_block_readiness():
    nodes = {node.node_id: node for node in (ONLINE_PRIMARY, attrs.evolve(IN_SYNC_REPLICA, is_in_sync=False))}
    assert list(readiness_problems(nodes, nodes)) == []


def test_node_that_has_not_joined_is_reported():
    assert problems(ONLINE_PRIMARY) == ["node 00000000 has not joined yet"]


def test_nodes_of_one_shard_are_reported_together() -> None:
    nodes = {
        node.node_id: node
        for node in (
            attrs.evolve(ONLINE_PRIMARY, run_id=None),
            attrs.evolve(IN_SYNC_REPLICA, is_in_sync=False),
        )
    }
    assert list(readiness_problems(nodes, nodes)) == ["7000 and 7001 are not in sync or not serving yet"]


def replaced_map(lost: int) -> ClusterMap:
    """Return a shard with its primary on host 0 and its replica on host 1. Hosts 2 and 3 have a spare each,
    and host 3 has joined at the address of the fenced host `lost`.
    """
    hosts = tuple(
        HostRecord(host_id=HOST_IDS[n], bus_host=f"pod-{address}", bus_port=17000, is_fenced=n == lost)
        for n, address in enumerate((0, 1, 2, lost))
    )
    planned = planned_cluster_map(4, 0)
    data = attrs.evolve(planned.shards[0], slots=(), plain_port=6379, primary_run_id=run_id(0))
    members = [attrs.evolve(each, host_id=HOST_IDS[n]) for n, each in enumerate(planned.members)]
    members[1] = attrs.evolve(members[1], shard_id=data.shard_id)
    shards = (data, *(attrs.evolve(each, slots=()) for each in planned.shards[2:]))
    voters = HOST_IDS[:3]
    return attrs.evolve(
        planned,
        hosts=hosts,
        members=tuple(members),
        shards=shards,
        voters=voters,
        previous_voters=voters,
        placement=Placement(is_auto=True, replicas=1),
    )


@pytest.mark.parametrize(("lost", "reason"), [(0, "only copy of port 6379"), (1, "is still a member")])
def test_only_the_host_that_replaces_a_lost_host_is_unready(lost: int, reason: str) -> None:
    [problem] = membership_problems(replaced_map(lost), HOST_IDS[3])
    assert reason in problem
    assert not list(membership_problems(replaced_map(lost), HOST_IDS[2]))


def test_advice_names_every_replaced_host_that_had_a_copy() -> None:
    before = replaced_map(0)
    hosts = list(before.hosts)
    hosts[1] = attrs.evolve(hosts[1], is_fenced=True)
    hosts[2] = attrs.evolve(hosts[2], bus_host=hosts[1].bus_host)
    for host_id in HOST_IDS[2:4]:
        [problem] = membership_problems(attrs.evolve(before, hosts=tuple(hosts)), host_id)
        assert problem.endswith(f"`pycluster recover --lost {HOST_IDS[0]:.8} --lost {HOST_IDS[1]:.8}`")


def test_newest_host_is_unready_until_the_replicas_and_voters_are_restored() -> None:
    voters = (HOST_IDS[0], HOST_IDS[2])
    before = attrs.evolve(replaced_map(1), voters=voters, previous_voters=voters)
    cluster_map = RemoveHost(host_id=HOST_IDS[1]).apply(before)
    assert list(membership_problems(cluster_map, HOST_IDS[3])) == [
        "the cluster does not have three voters yet",
        "automatic placement has yet to add a replica of port 6379",
    ]
    assert not list(membership_problems(cluster_map, HOST_IDS[0]))


def test_replica_is_exempt_only_while_the_host_of_its_primary_is_fenced():
    primary, replica = CLUSTER_MAP.hosts
    fenced = attrs.evolve(CLUSTER_MAP, hosts=(attrs.evolve(primary, is_fenced=True), replica))
    assert orphaned_replicas(fenced, replica.host_id) == {node_id(1)}
    assert not orphaned_replicas(fenced, primary.host_id)
    assert not orphaned_replicas(CLUSTER_MAP, replica.host_id)

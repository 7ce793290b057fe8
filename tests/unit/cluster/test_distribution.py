"""How new versions of the cluster map are distributed to other hosts."""

import attrs
import pytest
from unit.cluster.plans import HOST_ID, incarnation_of, node_id, planned_cluster_map

from pycluster.cluster.consensus.distribution import RETAINED_VERSIONS_MAX, MapDistributor
from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.map.changes import (
    AddHost,
    Change,
    ChangeInSyncSet,
    ChangeMemberAddress,
    ChangeVoter,
    PromotePrimary,
    SetHostFenced,
    apply_changes,
)
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.map.delta import apply_delta, compute_delta
from pycluster.cluster.map.member_changes import AddMember, RemoveMember
from pycluster.cluster.messages.local import decode, encode
from pycluster.cluster.messages.peers import CommittedDelta, CommittedMap, MapRequest

OTHER = "b" * 40
CLUSTER_MAP = apply_changes(planned_cluster_map(), [AddHost(host=HostRecord(host_id=OTHER))])[0]
FIRST = CLUSTER_MAP.shards[0]


def promote(cluster_map: ClusterMap, run: int) -> ClusterMap:
    """Return the next version, in which incarnation `run` of node 0 is the primary of its shard."""
    shard = cluster_map.shards[0]
    change = PromotePrimary(
        shard_id=shard.shard_id, entry_version=shard.entry_version, incarnation=incarnation_of(0, run)
    )
    changed, refused = apply_changes(cluster_map, [change])
    assert not refused
    return changed


class FakeHost:
    """A host with a cluster map and its distributor."""

    def __init__(self, host_id: str, cluster_map: ClusterMap) -> None:
        self.cluster_map, self.outbox = cluster_map, Outbox()
        self.distributor = MapDistributor(host_id, cluster_map, self.outbox)

    def adopt(self, cluster_map: ClusterMap) -> None:
        self.cluster_map = cluster_map
        self.distributor.record(cluster_map)

    def take_sent(self) -> list[object]:
        return [each.message for each in self.outbox.take_ready()]


@pytest.mark.parametrize(
    "change",
    [
        PromotePrimary(
            shard_id=FIRST.shard_id, entry_version=FIRST.entry_version, incarnation=incarnation_of(3)
        ),
        ChangeInSyncSet(
            shard_id=FIRST.shard_id, entry_version=FIRST.entry_version, in_sync_set=(incarnation_of(3),)
        ),
        ChangeMemberAddress(member=attrs.evolve(CLUSTER_MAP.members[2], host="10.0.0.2")),
        AddMember(member=attrs.evolve(CLUSTER_MAP.members[0], node_id=node_id(9), shard_id="5" * 40)),
        RemoveMember(node_id=node_id(4)),
        AddHost(host=HostRecord(host_id="d" * 40)),
        SetHostFenced(host_id=OTHER, is_fenced=True),
        ChangeVoter(host_id=OTHER, is_voter=True),
    ],
    ids=lambda change: type(change).__name__,
)
def test_delta_reproduces_the_new_map_on_another_host(change: Change) -> None:
    newer, refused = apply_changes(CLUSTER_MAP, [change])
    assert not refused
    message = CommittedDelta(delta=compute_delta(CLUSTER_MAP, newer))
    assert decode(encode(message)) == message
    assert apply_delta(CLUSTER_MAP, message.delta) == newer


def test_delta_does_not_apply_to_a_different_base_map() -> None:
    with_another_host, _ = apply_changes(CLUSTER_MAP, [AddHost(host=HostRecord(host_id="d" * 40))])
    assert apply_delta(CLUSTER_MAP, compute_delta(with_another_host, promote(with_another_host, 1))) is None


def test_new_version_is_broadcast_as_a_delta() -> None:
    sender, receiver = FakeHost(HOST_ID, CLUSTER_MAP), FakeHost(OTHER, CLUSTER_MAP)
    sender.adopt(promote(CLUSTER_MAP, 1))
    sender.distributor.broadcast()
    (message,) = sender.take_sent()
    assert isinstance(message, CommittedDelta)
    assert receiver.distributor.handle_delta(HOST_ID, message.delta) == sender.cluster_map
    assert receiver.take_sent() == []


def test_host_that_missed_a_version_requests_and_receives_a_catch_up_delta() -> None:
    sender, receiver = FakeHost(HOST_ID, CLUSTER_MAP), FakeHost(OTHER, CLUSTER_MAP)
    sender.adopt(promote(CLUSTER_MAP, 1))
    joined = apply_changes(sender.cluster_map, [AddHost(host=HostRecord(host_id="d" * 40))])[0]
    sender.adopt(joined)
    sender.distributor.broadcast()
    message = sender.take_sent()[0]
    assert isinstance(message, CommittedDelta)
    assert receiver.distributor.handle_delta(HOST_ID, message.delta) is None
    assert receiver.take_sent() == [MapRequest(version=CLUSTER_MAP.version)]
    sender.distributor.send_catch_up(OTHER, CLUSTER_MAP.version)
    (message,) = sender.take_sent()
    assert isinstance(message, CommittedDelta)
    assert receiver.distributor.handle_delta(HOST_ID, message.delta) == joined


def test_diverged_or_far_behind_host_receives_the_full_map() -> None:
    sender = FakeHost(HOST_ID, CLUSTER_MAP)
    diverged = FakeHost(OTHER, attrs.evolve(CLUSTER_MAP, members=CLUSTER_MAP.members[::-1]))
    for run in range(1, RETAINED_VERSIONS_MAX + 1):
        sender.distributor.broadcast()
        sender.adopt(promote(sender.cluster_map, run))
    sender.take_sent()
    assert (
        diverged.distributor.handle_delta(HOST_ID, compute_delta(CLUSTER_MAP, promote(CLUSTER_MAP, 1)))
        is None
    )
    assert diverged.take_sent() == [MapRequest(version=0)]
    for version in (0, CLUSTER_MAP.version):
        sender.distributor.send_catch_up(OTHER, version)
    assert sender.take_sent() == [CommittedMap(cluster_map=sender.cluster_map)] * 2

"""One, three or five hosts are voters, and a voter that is unreachable for long is replaced."""

import attrs
import pytest
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.map.changes import Change, ChangeVoter
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord
from pycluster.cluster.map.voters import (
    CHECK_INTERVAL_MS,
    VOTER_REPLACE_TIMEOUT_MS,
    VoterSelector,
    desired_voter_count,
)

OTHERS = tuple(digit * 40 for digit in "bcdef")


def cluster_map_of(hosts: int, *voters: HostId) -> ClusterMap:
    records = tuple(HostRecord(host_id=host_id) for host_id in (HOST_ID, *OTHERS)[:hosts])
    return attrs.evolve(planned_cluster_map(), hosts=records, voters=voters, previous_voters=voters)


def decide(cluster_map: ClusterMap, *reachable: HostId, now_ms: int = 10_000) -> Change | None:
    selector = VoterSelector()
    for host_id in reachable:
        selector.record_contact(host_id, now_ms=now_ms)
    return selector.decide(cluster_map, HOST_ID, now_ms=now_ms)


@pytest.mark.parametrize(("hosts", "voters"), [(1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (6, 5), (125, 5)])
def test_voter_count_is_odd_and_at_most_five(hosts: int, voters: int) -> None:
    assert desired_voter_count(hosts) == voters


def test_second_voter_is_added_only_if_a_third_is_available() -> None:
    cluster_map = cluster_map_of(3, HOST_ID)
    assert decide(cluster_map) is None
    assert decide(cluster_map, OTHERS[0]) is None
    assert decide(cluster_map, OTHERS[0], OTHERS[1]) == ChangeVoter(host_id=OTHERS[0], is_voter=True)


def test_fenced_host_is_not_made_a_voter() -> None:
    cluster_map = cluster_map_of(3, HOST_ID, OTHERS[0])
    hosts = (*cluster_map.hosts[:2], attrs.evolve(cluster_map.hosts[2], is_fenced=True))
    assert decide(cluster_map, OTHERS[0], OTHERS[1]) == ChangeVoter(host_id=OTHERS[1], is_voter=True)
    assert decide(attrs.evolve(cluster_map, hosts=hosts), OTHERS[0], OTHERS[1]) is None


def test_coordinator_is_kept_when_excess_voters_are_removed() -> None:
    leaving = ChangeVoter(host_id=OTHERS[0], is_voter=False)
    assert decide(cluster_map_of(2, HOST_ID, OTHERS[0]), OTHERS[0]) == leaving


def test_stale_voter_is_removed_only_if_the_other_voters_form_a_quorum() -> None:
    cluster_map = cluster_map_of(3, HOST_ID, *OTHERS[:2])
    for reachable, expected in (
        (OTHERS[:2], ChangeVoter(host_id=OTHERS[0], is_voter=False)),
        (OTHERS[:1], None),
    ):
        selector = VoterSelector()
        for host_id in reachable:
            selector.record_contact(host_id, now_ms=10_000)
        selector.record_staleness(OTHERS[0], is_stale=True)
        assert selector.decide(cluster_map, HOST_ID, now_ms=10_000) == expected


def test_long_unreachable_voter_is_removed_only_if_a_replacement_exists() -> None:
    for hosts, expected in ((4, ChangeVoter(host_id=OTHERS[1], is_voter=False)), (3, None)):
        cluster_map = cluster_map_of(hosts, HOST_ID, *OTHERS[:2])
        selector, now_ms = VoterSelector(), 0
        while now_ms < VOTER_REPLACE_TIMEOUT_MS:
            for host_id in (OTHERS[0], OTHERS[2]):
                selector.record_contact(host_id, now_ms=now_ms)
            assert selector.decide(cluster_map, HOST_ID, now_ms=now_ms) is None
            now_ms += CHECK_INTERVAL_MS
        selector.record_contact(OTHERS[2], now_ms=now_ms)
        assert selector.decide(cluster_map, HOST_ID, now_ms=now_ms) == expected

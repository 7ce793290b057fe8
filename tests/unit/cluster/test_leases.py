"""Lease expiry as the holder computes it, and the voters' reports about hosts."""

from itertools import combinations, pairwise

import attrs
import pytest
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.consensus.leases import (
    GRANT_DURATION_MS,
    LEASE_DURATION_MS,
    RENEW_INTERVAL_MS,
    LeaseGrantor,
    LeaseHolder,
)
from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.controller.host_health import HostHealth
from pycluster.cluster.map.changes import AddHost, SetHostFenced, apply_changes
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.messages.peers import Ballot, LeaseReply, LeaseRequest

OTHER = "b" * 40
BALLOT = Ballot(number=1, host_id=HOST_ID)


def two_hosts():
    cluster_map, refused = apply_changes(planned_cluster_map(), [AddHost(host=HostRecord(host_id=OTHER))])
    assert not refused
    return cluster_map


def request_lease(grantor, cluster_map, now_ms, **fields):
    request = LeaseRequest(round=1, version=cluster_map.version, **fields)
    grantor.handle_request(OTHER, request, cluster_map, now_ms=now_ms)


def test_lease_is_measured_from_when_the_request_was_sent():
    cluster_map = two_hosts()
    holder = LeaseHolder(OTHER, Outbox(), node_timeout_ms=2_000, now_ms=0)
    holder.handle_time(cluster_map, BALLOT, now_ms=0)
    holder.handle_reply(HOST_ID, LeaseReply(round=1, is_granted=True, voters_version=0), cluster_map)
    assert holder.expires_at_ms(cluster_map, cluster_map) == LEASE_DURATION_MS


VOTERS = (HOST_ID, *(letter * 40 for letter in "cdef"))


def five_voters():
    hosts = (*two_hosts().hosts, *(HostRecord(host_id=voter) for voter in VOTERS[1:]))
    return attrs.evolve(two_hosts(), hosts=hosts, voters=VOTERS, previous_voters=VOTERS)


def renew_leases(failed, *, node_timeout_ms=2_000, host_id=OTHER, failure_ms=1_000):
    """Return each round's recipients and remaining lease. The `failed` voters stop at `failure_ms`."""
    cluster_map, outbox = five_voters(), Outbox()
    holder, rounds = LeaseHolder(host_id, outbox, node_timeout_ms=node_timeout_ms, now_ms=0), []
    for now_ms in range(0, 3_000, RENEW_INTERVAL_MS):
        holder.handle_time(cluster_map, BALLOT, now_ms=now_ms)
        recipients = {each.to: each.message for each in outbox.take_ready()}
        for voter, request in recipients.items():
            assert isinstance(request, LeaseRequest)
            if voter not in failed or now_ms < failure_ms:
                reply = LeaseReply(round=request.round, is_granted=True, voters_version=0)
                holder.handle_reply(voter, reply, cluster_map)
        rounds.append((set(recipients), (holder.expires_at_ms(cluster_map, cluster_map) or 0) - now_ms))
    return rounds


def test_non_voter_renews_with_alternating_majorities_that_include_the_coordinator():
    for (first, _), (second, remaining_ms) in pairwise(renew_leases(())[1:]):
        assert (len(first), first & second, first | second) == (3, {HOST_ID}, set(VOTERS))
        assert remaining_ms == LEASE_DURATION_MS


@pytest.mark.parametrize("options", [{"host_id": VOTERS[1]}, {"node_timeout_ms": 500}])
def test_voter_or_host_with_a_short_node_timeout_renews_with_all_voters(options):
    assert all(recipients == set(VOTERS) for recipients, _ in renew_leases((), **options))


@pytest.mark.parametrize("failure_ms", [1_000, 1_250])
def test_failure_of_any_minority_of_voters_costs_at_most_one_renewal(failure_ms):
    for failed in combinations(VOTERS, 2):
        rounds = renew_leases(failed, failure_ms=failure_ms)
        assert sum(LEASE_DURATION_MS - remaining_ms for _, remaining_ms in rounds) <= RENEW_INTERVAL_MS
        assert rounds[-1][0] == set(VOTERS)


def test_host_that_receives_no_replies_is_reported_unreachable():
    cluster_map, grantor = two_hosts(), LeaseGrantor(Outbox(), now_ms=0)
    for now_ms in range(0, 3_000, 250):
        request_lease(grantor, cluster_map, now_ms, got_recent_reply=now_ms < 500)
    report = grantor.build_voter_report(cluster_map, node_timeout_ms=2_000, now_ms=3_000)
    assert OTHER in report.unreachable


def test_new_voter_waits_a_node_timeout_before_reporting_hosts_unreachable():
    cluster_map, grantor = two_hosts(), LeaseGrantor(Outbox(), now_ms=0)
    assert grantor.build_voter_report(cluster_map, node_timeout_ms=2_000, now_ms=1_000).unreachable == ()
    changed = attrs.evolve(cluster_map, voters_version=cluster_map.version)
    assert grantor.build_voter_report(changed, node_timeout_ms=2_000, now_ms=9_000).unreachable == ()
    assert OTHER in grantor.build_voter_report(changed, node_timeout_ms=2_000, now_ms=11_000).unreachable


def test_fenced_host_is_unfenced_only_when_a_majority_reaches_it():
    cluster_map = attrs.evolve(two_hosts(), voters=(HOST_ID, OTHER), previous_voters=(HOST_ID, OTHER))
    fenced, _ = apply_changes(cluster_map, [SetHostFenced(host_id=OTHER, is_fenced=True)])
    health, grantors = HostHealth(), {voter: LeaseGrantor(Outbox(), now_ms=0) for voter in fenced.voters}
    assert health.verdict(fenced).changes == ()
    for now_ms, reached_by in ((100, []), (200, [HOST_ID]), (300, fenced.voters)):
        for voter, grantor in grantors.items():
            if voter in reached_by:
                request_lease(grantor, fenced, now_ms)
            health.handle_report(
                voter, grantor.build_voter_report(fenced, node_timeout_ms=2_000, now_ms=now_ms)
            )
        is_unfenced = len(reached_by) == len(grantors)
        assert (
            health.verdict(fenced).changes == (SetHostFenced(host_id=OTHER, is_fenced=False),) * is_unfenced
        )


def test_lease_is_reported_expired_only_after_the_last_grant_has_run_out():
    cluster_map, grantor = two_hosts(), LeaseGrantor(Outbox(), now_ms=0)
    request_lease(grantor, cluster_map, 5_000)
    fenced, _ = apply_changes(cluster_map, [SetHostFenced(host_id=OTHER, is_fenced=True)])
    request_lease(grantor, fenced, 5_500)
    assert (
        grantor.build_voter_report(
            fenced, node_timeout_ms=2_000, now_ms=5_000 + GRANT_DURATION_MS - 1
        ).lease_expired
        == ()
    )
    assert grantor.build_voter_report(
        fenced, node_timeout_ms=2_000, now_ms=5_000 + GRANT_DURATION_MS
    ).lease_expired == (OTHER,)


def test_grants_of_different_rounds_give_the_lease_of_the_earliest():
    cluster_map, holder = five_voters(), LeaseHolder(OTHER, Outbox(), node_timeout_ms=2_000, now_ms=0)
    for number in range(3):
        holder.handle_time(cluster_map, BALLOT, now_ms=number * RENEW_INTERVAL_MS)
    for voter, number in zip(VOTERS, (3, 2, 3, 1), strict=False):
        holder.handle_reply(voter, LeaseReply(round=number, is_granted=True, voters_version=0), cluster_map)
    assert holder.expires_at_ms(cluster_map, cluster_map) == RENEW_INTERVAL_MS + LEASE_DURATION_MS


def test_fenced_host_contacts_only_a_majority_while_all_voters_reply():
    cluster_map, _ = apply_changes(five_voters(), [SetHostFenced(host_id=OTHER, is_fenced=True)])
    holder = LeaseHolder(OTHER, outbox := Outbox(), node_timeout_ms=2_000, now_ms=0)
    for now_ms in range(0, 2_000, RENEW_INTERVAL_MS):
        holder.handle_time(cluster_map, BALLOT, now_ms=now_ms)
        requests = outbox.take_ready()
        assert len(requests) == 3
        for each in requests:
            assert isinstance(each.message, LeaseRequest)
            reply = LeaseReply(round=each.message.round, is_granted=False, voters_version=0)
            holder.handle_reply(each.to, reply, cluster_map)

"""After a start, a voter may vote only if its state includes every promise that other hosts have seen from
it.
"""

from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.consensus.acceptor import AcceptorState
from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.consensus.stale_state import LEASE_HOLDOFF_MS, SOLE_VOTER_TIMEOUT_MS, StaleStateCheck
from pycluster.cluster.map.changes import AddHost, ChangeVoter, apply_changes
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.messages.peers import Ballot, PromiseQueryReply

OTHER = "b" * 40


def two_voters():
    cluster_map, _ = apply_changes(planned_cluster_map(), [AddHost(host=HostRecord(host_id=OTHER))])
    cluster_map, refused = apply_changes(cluster_map, [ChangeVoter(host_id=OTHER, is_voter=True)])
    assert not refused
    return cluster_map


def start_check(cluster_map):
    promised = Ballot(number=5, host_id=HOST_ID)
    state = AcceptorState(promised=promised, accepted_ballot=promised, accepted=cluster_map)
    return StaleStateCheck(state, HOST_ID, Outbox(), now_ms=0)


def test_single_host_may_vote_immediately():
    assert start_check(planned_cluster_map()).may_vote


def test_sole_voter_waits_for_the_other_hosts_until_they_reply_or_time_out():
    cluster_map, _ = apply_changes(planned_cluster_map(), [AddHost(host=HostRecord(host_id=OTHER))])
    answered, unanswered = start_check(cluster_map), start_check(cluster_map)
    answered.handle_reply(OTHER, PromiseQueryReply(promised=Ballot(number=6, host_id=OTHER)))
    for voter in (answered, unanswered):
        voter.handle_time(cluster_map, now_ms=SOLE_VOTER_TIMEOUT_MS - 1)
    assert (answered.may_vote, unanswered.may_vote) == (True, False)
    unanswered.handle_time(cluster_map, now_ms=SOLE_VOTER_TIMEOUT_MS)
    assert unanswered.may_vote


def test_voter_may_vote_once_peers_confirm_its_promise_is_current():
    cluster_map = two_voters()
    voter = start_check(cluster_map)
    voter.handle_time(cluster_map, now_ms=0)
    assert not voter.may_vote
    voter.handle_reply(OTHER, PromiseQueryReply(promised=Ballot(number=5, host_id=HOST_ID)))
    voter.handle_time(cluster_map, now_ms=1)
    assert voter.may_vote


def test_voter_that_lost_a_promise_may_not_vote():
    cluster_map = two_voters()
    voter = start_check(cluster_map)
    voter.handle_reply(OTHER, PromiseQueryReply(promised=Ballot(number=6, host_id=OTHER)))
    voter.handle_time(cluster_map, now_ms=60_000)
    assert voter.is_stale
    assert not voter.may_vote


def test_leases_are_granted_after_the_holdoff_unless_the_state_is_stale():
    voter = start_check(two_voters())
    assert not voter.may_grant_leases(now_ms=LEASE_HOLDOFF_MS - 1)
    assert voter.may_grant_leases(now_ms=LEASE_HOLDOFF_MS)
    voter.handle_reply(OTHER, PromiseQueryReply(promised=Ballot(number=6, host_id=OTHER)))
    assert not voter.may_grant_leases(now_ms=60_000)

"""The election of a coordinator among voters that reply slowly."""

import random

import attrs
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.consensus.acceptor import Acceptor, AcceptorState
from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.consensus.proposer import Coordinator
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.messages.peers import Ballot, Prepare, PreVote, PreVoteReply, Promise

VOTERS = (HOST_ID, "b" * 40, "c" * 40)
ROUND_TRIP_MS = 1_000


def test_candidate_reaches_phase_2_although_every_reply_arrives_after_a_resend() -> None:
    hosts = tuple(HostRecord(host_id=each) for each in VOTERS)
    cluster_map = attrs.evolve(planned_cluster_map(), hosts=hosts, voters=VOTERS, previous_voters=VOTERS)
    first, outbox = Ballot(number=0, host_id=HOST_ID), Outbox()
    state = AcceptorState(promised=first, accepted_ballot=first, accepted=cluster_map)
    candidate = Coordinator(
        Acceptor(state, HOST_ID, outbox), HOST_ID, outbox, random.Random(1), lambda _: None, now_ms=0
    )
    in_flight = {}
    for now_ms in range(0, 5 * ROUND_TRIP_MS, 10):
        candidate.handle_time(cluster_map, now_ms=now_ms)
        in_flight[now_ms + ROUND_TRIP_MS] = outbox.take_ready() + outbox.start_save()
        outbox.finish_save()
        for envelope in in_flight.pop(now_ms, []):
            match envelope.message:
                case PreVote(round=number):
                    reply = PreVoteReply(round=number, is_granted=True)
                    candidate.handle_pre_vote_reply(envelope.to, reply, cluster_map, now_ms=now_ms)
                case Prepare(ballot=ballot):
                    promise = Promise(ballot=ballot, accepted_ballot=first, accepted=cluster_map)
                    candidate.handle_promise(envelope.to, promise, now_ms=now_ms)
        if candidate.has_round_in_flight:
            break
    assert candidate.has_round_in_flight
    assert candidate.ballot.number == 1

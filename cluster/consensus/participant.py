"""One host's Paxos participant: dispatches consensus messages to its acceptor and its proposer."""

import random
from collections.abc import Callable

from pycluster.cluster.consensus.acceptor import Acceptor, AcceptorState
from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.consensus.proposer import Coordinator
from pycluster.cluster.consensus.stale_state import StaleStateCheck
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.messages.peers import (
    Accept,
    AcceptDelta,
    Accepted,
    Nack,
    Prepare,
    PreVote,
    PreVoteReply,
    Promise,
    PromiseQuery,
    PromiseQueryReply,
    VoterReport,
)

ConsensusMessage = (
    AcceptDelta
    | Accept
    | Accepted
    | PreVote
    | PreVoteReply
    | Nack
    | Prepare
    | Promise
    | PromiseQuery
    | PromiseQueryReply
)
"""The messages of the consensus protocol."""


class PaxosParticipant:
    """Combines the acceptor, the proposer and the startup check for stale persistent state.

    Args:
        acceptor_state: The acceptor state, loaded from disk.
        host_id: This host.
        outbox: Collects outgoing messages.
        rng: The source of jitter for election timeouts.
        on_commit: Called with each map version that this host commits.
        now_ms: The monotonic start time.
    """

    def __init__(
        self,
        acceptor_state: AcceptorState,
        host_id: HostId,
        outbox: Outbox,
        rng: random.Random,
        on_commit: Callable[[ClusterMap], None],
        *,
        now_ms: int,
    ) -> None:
        self.acceptor = Acceptor(acceptor_state, host_id, outbox)
        self.coordinator = Coordinator(self.acceptor, host_id, outbox, rng, on_commit, now_ms=now_ms)
        self._stale_state_check = StaleStateCheck(acceptor_state, host_id, outbox, now_ms=now_ms)

    def handle_message(
        self,
        sender: HostId,
        message: ConsensusMessage,
        cluster_map: ClusterMap,
        report: Callable[[], VoterReport],
        *,
        now_ms: int,
    ) -> None:
        """Dispatch a consensus message. `Prepare` and `Accept` are ignored until this host may vote.

        Args:
            sender: The sending host.
            message: The received message.
            cluster_map: The latest cluster map that is known to be committed.
            report: Builds this host's voter report, which is piggybacked on `Accepted`.
            now_ms: The monotonic time.
        """
        expanded = self.acceptor.expand_delta(message) if isinstance(message, AcceptDelta) else message
        if isinstance(expanded, Promise | Accepted | Prepare | Accept):
            self._stale_state_check.record_promise(sender, expanded)
        if isinstance(expanded, Prepare | Accept) and not self._stale_state_check.may_vote:
            return
        match expanded:
            case PromiseQuery():
                self._stale_state_check.handle_query(sender)
            case PromiseQueryReply():
                self._stale_state_check.handle_reply(sender, expanded)
            case PreVote():
                self.coordinator.handle_pre_vote(sender, expanded, now_ms=now_ms)
            case PreVoteReply():
                self.coordinator.handle_pre_vote_reply(sender, expanded, cluster_map, now_ms=now_ms)
            case Prepare():
                self.acceptor.handle_prepare(sender, expanded)
                if self.acceptor.state.promised == expanded.ballot:
                    self.coordinator.defer_to_candidate(expanded.ballot, now_ms=now_ms)
            case Promise():
                self.coordinator.handle_promise(sender, expanded, now_ms=now_ms)
            case Accept():
                self.acceptor.handle_accept(sender, expanded, report)
                self.coordinator.handle_heartbeat(expanded.ballot, now_ms=now_ms)
            case Accepted():
                self.coordinator.handle_accepted(sender, expanded, now_ms=now_ms)
            case Nack():
                self.coordinator.handle_nack(expanded, now_ms=now_ms)

    @property
    def is_stale(self) -> bool:
        """Whether this host has forgotten promises, so it must be removed as a voter and added again."""
        return self._stale_state_check.is_stale

    def may_grant_leases(self, *, now_ms: int) -> bool:
        """Whether this host's persistent state can be trusted enough to grant leases."""
        return self._stale_state_check.may_grant_leases(now_ms=now_ms)

    def handle_time(self, cluster_map: ClusterMap, *, now_ms: int) -> None:
        """Run the timers that are due."""
        self._stale_state_check.handle_time(cluster_map, now_ms=now_ms)
        if self._stale_state_check.may_vote:
            self.coordinator.handle_time(cluster_map, now_ms=now_ms)

    def next_deadline_ms(self, cluster_map: ClusterMap) -> int | None:
        """Return when :meth:`handle_time` must next be called, or None if no timer is pending."""
        deadlines = [self._stale_state_check.next_deadline_ms()]
        if self._stale_state_check.may_vote:
            deadlines.append(self.coordinator.next_deadline_ms(cluster_map))
        return min((each for each in deadlines if each is not None), default=None)

"""One host's Paxos participant: dispatches consensus messages to its acceptor and its proposer."""

import random
from collections.abc import Callable

from pycluster.cluster.charter.charter import ClusterMap, HostId
from pycluster.cluster.messages.peers import (
    Accept,
    AcceptAmended,
    Accepted,
    Canvass,
    CanvassAnswer,
    Outvoted,
    Prepare,
    Promise,
    Recall,
    Recalled,
    VoterReport,
)
from pycluster.cluster.votes.ballots import Coordinator
from pycluster.cluster.votes.outbox import Outbox
from pycluster.cluster.votes.recollection import Recollection
from pycluster.cluster.votes.voter import Vote, Voter

Message = (
    AcceptAmended
    | Accept
    | Accepted
    | Canvass
    | CanvassAnswer
    | Outvoted
    | Prepare
    | Promise
    | Recall
    | Recalled
)
"""The messages of the consensus protocol."""


class Agreement:
    """Combines the acceptor, the proposer and the startup check for stale persistent state.

    Args:
        vote: The acceptor state, loaded from disk.
        host_id: This host.
        outbox: Collects outgoing messages.
        rng: The source of jitter for election timeouts.
        on_count: Called with each map version that this host commits.
        now_ms: The monotonic start time.
    """

    def __init__(
        self,
        vote: Vote,
        host_id: HostId,
        outbox: Outbox,
        rng: random.Random,
        on_count: Callable[[ClusterMap], None],
        *,
        now_ms: int,
    ) -> None:
        self.voter = Voter(vote, host_id, outbox)
        self.coordinator = Coordinator(self.voter, host_id, outbox, rng, on_count, now_ms=now_ms)
        self._recollection = Recollection(vote, host_id, outbox, now_ms=now_ms)

    def handle_message(
        self,
        sender: HostId,
        message: Message,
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
        whole = self.voter.whole(message) if isinstance(message, AcceptAmended) else message
        if isinstance(whole, Promise | Accepted | Prepare | Accept):
            self._recollection.hear(sender, whole)
        if isinstance(whole, Prepare | Accept) and not self._recollection.may_vote:
            return
        match whole:
            case Recall():
                self._recollection.handle_recall(sender)
            case Recalled():
                self._recollection.handle_recalled(sender, whole)
            case Canvass():
                self.coordinator.handle_canvass(sender, whole, now_ms=now_ms)
            case CanvassAnswer():
                self.coordinator.handle_canvass_answer(sender, whole, cluster_map, now_ms=now_ms)
            case Prepare():
                self.voter.handle_prepare(sender, whole)
                if self.voter.vote.promised == whole.ballot:
                    self.coordinator.give_way(whole.ballot, now_ms=now_ms)
            case Promise():
                self.coordinator.handle_promise(sender, whole, now_ms=now_ms)
            case Accept():
                self.voter.handle_accept(sender, whole, report)
                self.coordinator.hear(whole.ballot, now_ms=now_ms)
            case Accepted():
                self.coordinator.handle_accepted(sender, whole, now_ms=now_ms)
            case Outvoted():
                self.coordinator.handle_outvoted(whole, now_ms=now_ms)

    def may_give_leases(self, *, now_ms: int) -> bool:
        """Whether this host's persistent state can be trusted enough to grant leases."""
        return self._recollection.may_give_leases(now_ms=now_ms)

    def handle_time(self, cluster_map: ClusterMap, *, now_ms: int) -> None:
        """Run the timers that are due."""
        self._recollection.handle_time(cluster_map, now_ms=now_ms)
        if self._recollection.may_vote:
            self.coordinator.handle_time(cluster_map, now_ms=now_ms)

    def next_deadline_ms(self, cluster_map: ClusterMap) -> int | None:
        """Return when :meth:`handle_time` must next be called, or None if no timer is pending."""
        deadlines = [self._recollection.next_deadline_ms()]
        if self._recollection.may_vote:
            deadlines.append(self.coordinator.next_deadline_ms(cluster_map))
        return min((each for each in deadlines if each is not None), default=None)

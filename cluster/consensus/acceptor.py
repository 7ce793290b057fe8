"""The Paxos acceptor: the highest promised ballot and the last accepted cluster map."""

from collections.abc import Callable

import attrs

from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.delta import apply_delta
from pycluster.cluster.messages.peers import (
    Accept,
    AcceptDelta,
    Accepted,
    Ballot,
    Nack,
    Prepare,
    Promise,
    VoterReport,
)


@attrs.frozen(kw_only=True)
class AcceptorState:
    """The acceptor's durable state. It is persisted before any reply that depends on it is sent."""

    promised: Ballot
    accepted_ballot: Ballot
    accepted: ClusterMap


class Acceptor:
    """The Paxos acceptor of one host."""

    def __init__(self, state: AcceptorState, host_id: HostId, outbox: Outbox) -> None:
        self.state = state
        self._host_id = host_id
        self._outbox = outbox

    def handle_prepare(self, sender: HostId, message: Prepare) -> None:
        """Handle phase 1: promise to reject lower ballots, or nack if a higher ballot was already
        promised.
        """
        if message.ballot < self.state.promised:
            self._send_nack(sender, message.ballot)
            return
        reply = Promise(
            ballot=message.ballot, accepted_ballot=self.state.accepted_ballot, accepted=self.state.accepted
        )
        if sender == self._host_id:
            # A candidate's own promise was persisted before it sent `Prepare`.
            self._outbox.send(sender, reply)
            return
        self._update(attrs.evolve(self.state, promised=message.ballot))
        self._outbox.send_after_save(sender, reply)

    def handle_accept(self, sender: HostId, message: Accept, report: Callable[[], VoterReport]) -> None:
        """Handle phase 2: accept the map, or nack if a higher ballot was promised.

        A delayed `Accept` for an older version of the same ballot is acknowledged but not stored.
        """
        if message.ballot < self.state.promised:
            self._send_nack(sender, message.ballot)
            return
        is_older = (
            message.ballot == self.state.accepted_ballot
            and message.cluster_map.version < self.state.accepted.version
        )
        if not is_older:
            self._update(
                AcceptorState(
                    promised=message.ballot, accepted_ballot=message.ballot, accepted=message.cluster_map
                )
            )
        reply = Accepted(ballot=message.ballot, version=message.cluster_map.version, report=report())
        self._outbox.send_after_save(sender, reply)

    def expand_delta(self, message: AcceptDelta) -> Accept | None:
        """Expand a delta into a complete `Accept`. Return None if the last accepted map is not the delta's
        base.
        """
        cluster_map = apply_delta(self.state.accepted, message.delta)
        return None if cluster_map is None else Accept(ballot=message.ballot, cluster_map=cluster_map)

    def promise_own_ballot(self, ballot: Ballot) -> None:
        """Promise this host's own ballot before `Prepare` is sent, so that a restart cannot reuse the
        ballot.
        """
        self._update(attrs.evolve(self.state, promised=ballot))

    def _update(self, state: AcceptorState) -> None:
        if state != self.state:
            self.state, self._outbox.must_save = state, True

    def _send_nack(self, sender: HostId, ballot: Ballot) -> None:
        self._outbox.send(sender, Nack(ballot=ballot, promised=self.state.promised))

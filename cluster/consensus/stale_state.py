"""Detects stale acceptor state at startup: a voter whose state file was restored from a backup must not vote.

A starting voter queries the other voters for the highest ballot that they have seen in its promises. It votes
once all of them have replied, or once a quorum has replied and one second has passed. If a reply names a
later promise than the state file does, the voter does not vote until it is removed and added again. The check
misses promises that were seen only by hosts that are unreachable or have since restarted.

Granting leases needs current state too, but a host without a lease cannot accept writes. A starting voter
therefore withholds leases only briefly.

A stale voter reports its state in its heartbeat replies. The coordinator then removes it and adds it again,
provided that the other voters form a quorum.

A sole voter needs no lease, but `recover` on another host may have removed it while it was off. It therefore
queries all hosts, and commits no primaries until they have replied or two seconds have passed.
"""

from pycluster.cluster.consensus.acceptor import AcceptorState
from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.consensus.proposer import RESEND_INTERVAL_MS
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.messages.peers import (
    Accept,
    Accepted,
    Ballot,
    MapRequest,
    Prepare,
    Promise,
    PromiseQuery,
    PromiseQueryReply,
)

ALL_REPLIES_TIMEOUT_MS = 1_000
SOLE_VOTER_TIMEOUT_MS = 2_000
LEASE_HOLDOFF_MS = 250
"""How long a starting voter withholds leases. A bus restarts in a third of a second, so the previous bus's
leases are still renewed in time.
"""


class StaleStateCheck:
    """Checks this voter's persisted promise against its peers, and records the peers' promises, so that they
    can run the same check.

    Args:
        acceptor_state: The acceptor state, loaded from disk.
        host_id: This host.
        now_ms: The monotonic start time.
    """

    def __init__(
        self, acceptor_state: AcceptorState, host_id: HostId, outbox: Outbox, *, now_ms: int
    ) -> None:
        self._acceptor_state = acceptor_state
        self._host_id = host_id
        self._outbox = outbox
        self._started_ms = now_ms
        self._next_query_ms = now_ms
        self._replied = {host_id}
        self._seen_promises: dict[HostId, Ballot] = {}
        self.is_stale = False
        """Whether a peer has seen a later promise from this host than its state file contains."""
        self._is_sole_voter = acceptor_state.accepted.has_quorum({host_id})
        self.may_vote = self._is_sole_voter and len(acceptor_state.accepted.hosts) == 1
        """Whether the check has passed. A single host has no peers to query and passes at once."""

    def may_grant_leases(self, *, now_ms: int) -> bool:
        """Whether this voter may grant leases."""
        return self.may_vote or (not self.is_stale and now_ms - self._started_ms >= LEASE_HOLDOFF_MS)

    def record_promise(self, sender: HostId, message: Promise | Accepted | Prepare | Accept) -> None:
        """Record the sender's promised ballot, as shown by a message."""
        self._seen_promises[sender] = max(message.ballot, self._seen_promises.get(sender, message.ballot))

    def handle_query(self, sender: HostId) -> None:
        """Reply to a restarted voter with the highest ballot that this host has seen in that voter's
        promises.
        """
        self._outbox.send(sender, PromiseQueryReply(promised=self._seen_promises.get(sender)))

    def handle_reply(self, sender: HostId, message: PromiseQueryReply) -> None:
        """Record a peer's reply, and mark the local state as stale if the reply names a later promise."""
        if self.may_vote:
            return
        self._replied.add(sender)
        if self._is_sole_voter:
            # No other quorum could remove this voter and add it again.
            return
        if message.promised is not None and message.promised > self._acceptor_state.promised:
            self.is_stale = True

    def handle_time(self, cluster_map: ClusterMap, *, now_ms: int) -> None:
        """Resend the query if necessary, and decide whether this host may vote."""
        if self.may_vote:
            return
        voters = {*cluster_map.voters, *cluster_map.previous_voters}
        if self._host_id not in voters:
            # This host is not a voter, so its old promises do not matter to the coordinator that adds it
            # again.
            self.may_vote, self.is_stale = True, False
        elif not self.is_stale and self._has_enough_replies(cluster_map, voters, now_ms):
            self.may_vote = True
        elif now_ms >= self._next_query_ms:
            self._next_query_ms = now_ms + RESEND_INTERVAL_MS
            for peer in sorted(
                (set(cluster_map.hosts_by_id) if self._is_sole_voter else voters) - self._replied
            ):
                if self._is_sole_voter:
                    # Hosts ignore the query of a removed host, but send it the map.
                    self._outbox.send(peer, MapRequest(version=cluster_map.version))
                self._outbox.send(peer, PromiseQuery())

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`handle_time` must next be called, or None once the check has passed or
        failed.
        """
        return None if self.may_vote or self.is_stale else self._next_query_ms

    def _has_enough_replies(self, cluster_map: ClusterMap, voters: set[HostId], now_ms: int) -> bool:
        if self._is_sole_voter:
            has_timed_out = now_ms - self._started_ms >= SOLE_VOTER_TIMEOUT_MS
            return has_timed_out or self._replied.issuperset(cluster_map.hosts_by_id)
        if voters <= self._replied:
            return True
        return now_ms - self._started_ms >= ALL_REPLIES_TIMEOUT_MS and cluster_map.has_quorum(self._replied)

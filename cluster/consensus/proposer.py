"""The Paxos proposer: leader election with pre-vote, phase 1, and one phase 2 round per map version.

The cluster map is a single register that is replaced as a whole. A candidate first collects promises from a
quorum (phase 1). It then takes the newest accepted map that it found, recommits that map under its own ballot
(phase 2), and only then proposes changes. Three rules keep committed maps from being lost:

- A version is committed once a joint quorum has it on disk: a majority of its voters, and a majority of the
  voters of the previous version.
- An acceptor rejects ballots lower than the one that it has promised.
- A coordinator proposes no change of its own until the map that it found is committed.

No deadline limits the time of a disk write. A candidate sends heartbeats as soon as its ballot is durable, so
the voters wait for it for as long as their own writes take.
"""

import random
from collections import deque
from collections.abc import Callable, Collection

import attrs

from pycluster.cluster.consensus.acceptor import Acceptor
from pycluster.cluster.consensus.leases import GRANT_DURATION_MS
from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.map.changes import Change, ChangeVoter, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.delta import compute_delta
from pycluster.cluster.messages.constants import COORDINATOR_CHANGED_ERROR
from pycluster.cluster.messages.peers import (
    Accept,
    AcceptDelta,
    Accepted,
    Ballot,
    Heartbeat,
    Nack,
    Prepare,
    PreVote,
    PreVoteReply,
    Promise,
)

RESEND_INTERVAL_MS = 250
"""A request that has had no reply for this long is sent again."""
LARGE_RESEND_INTERVAL_MS = 1_000
"""The same for a map with megabytes of users, whose copies would delay the leases on the same link."""

ELECTION_TIMEOUT_MS = 700
"""A coordinator may be replaced after this long without a heartbeat, which is nearly three heartbeat
intervals.
"""

BACKOFF_MAX_MS = 30_000
"""The longest additional wait after a lost election."""

PRE_VOTE_ROUNDS_MAX = 8
"""The number of pre-vote rounds that await replies, so that slow voters can still elect a coordinator."""

QUEUED_CHANGES_MAX = 4_096


@attrs.define(eq=False)
class Proposal:
    """A proposed change. It has finished when `is_committed` or `problem` is set."""

    change: Change
    is_committed: bool = False
    problem: str = ""

    @property
    def is_done(self) -> bool:
        """Whether the proposal has been committed or has failed."""
        return self.is_committed or bool(self.problem)


@attrs.define
class _PreVoting:
    """The pre-vote state: a candidate checks whether a quorum has also lost contact with the coordinator."""

    granted_by: dict[int, set[HostId]]
    """The voters that have granted each of the recent rounds."""
    resend_ms: int


@attrs.define
class _Preparing:
    """The phase 1 state: a candidate collects promises, and keeps the one with the newest accepted map.

    `last_contact_ms` has the time of each acceptor's last reply. It is empty until the ballot is durable.
    """

    promised_by: set[HostId]
    best: Promise | None
    started_ms: int
    resend_ms: int
    last_contact_ms: dict[HostId, int] = attrs.field(factory=dict)


@attrs.define
class _Leading:
    """The leader state, in which the coordinator runs phase 2.

    Attributes:
        cluster_map: The last committed map or, at first, the map found in phase 1.
        proposed: The map that is in flight to the acceptors; None while idle.
        accepted_by: The acceptors that have the newest version on disk.
        last_contact_ms: When each acceptor last replied.
        voters_frozen_until_ms: The voters must not change before this time, because a lease granted by the
            previous voters may still be valid.
        batch: The proposals included in `proposed`.
    """

    cluster_map: ClusterMap
    proposed: ClusterMap | None
    accepted_by: set[HostId]
    resend_ms: int
    last_contact_ms: dict[HostId, int]
    voters_frozen_until_ms: int
    batch: list[Proposal] = attrs.field(factory=list)


class Coordinator:
    """The Paxos proposer of one host. It is a follower most of the time, and otherwise a candidate or the
    leader.

    Args:
        voter: This host's own acceptor.
        host_id: This host.
        rng: Randomizes timeouts, so that two candidates do not preempt each other forever.
        on_commit: Called with each map version that this coordinator commits.
    """

    def __init__(
        self,
        voter: Acceptor,
        host_id: HostId,
        outbox: Outbox,
        rng: random.Random,
        on_commit: Callable[[ClusterMap], None],
        *,
        now_ms: int,
    ) -> None:
        self._acceptor = voter
        self._host_id = host_id
        self._outbox = outbox
        self._rng = rng
        self._on_commit = on_commit
        self._state: _PreVoting | _Preparing | _Leading | None = None
        self._pre_vote_round = 0
        self._highest_ballot_number = voter.state.promised.number
        self._queued: deque[Proposal] = deque()
        self.ballot = voter.state.promised
        """The highest ballot that this host has started or has seen from a coordinator."""
        self._last_heartbeat_ms = now_ms - ELECTION_TIMEOUT_MS
        self._election_jitter_ms = 0
        self._backoff_ms = 0
        """Extends the election timeout after a lost election, by more than the write of the ballot took. The
        winner is silent while it writes its own ballot, and would otherwise be preempted in turn.
        """

    @property
    def is_leader(self) -> bool:
        """Whether this host is the coordinator and has recommitted the map that it found in phase 1."""
        return isinstance(self._state, _Leading) and self._state.cluster_map is not self._state.proposed

    @property
    def has_round_in_flight(self) -> bool:
        """Whether a phase 2 round is in flight."""
        return isinstance(self._state, _Leading) and self._state.proposed is not None

    @property
    def coordinator(self) -> HostId:
        """The current coordinator, as known to this host."""
        return self.ballot.host_id

    def propose(self, change: Change) -> Proposal | None:
        """Queue a change for the next version. Return None if this host is not the leader or the queue is
        full.
        """
        if not self.is_leader or len(self._queued) >= QUEUED_CHANGES_MAX:
            return None
        self._queued.append(proposal := Proposal(change))
        return proposal

    def handle_heartbeat(self, ballot: Ballot, *, now_ms: int) -> bool:
        """Record a coordinator's heartbeat or `Accept`. Return False if its ballot has been superseded."""
        if ballot < self._acceptor.state.promised or ballot < self.ballot:
            return False
        if ballot != self.ballot and ballot.host_id != self._host_id:
            self._abort_proposals()
        self.ballot = ballot
        self._highest_ballot_number = max(self._highest_ballot_number, ballot.number)
        self._last_heartbeat_ms, self._backoff_ms = now_ms, 0
        return True

    def compensate_for_stall(self, stall_ms: int, *, now_ms: int) -> None:
        """Extend the timeouts after this host was stalled for `stall_ms`, so that peers are not blamed for
        the gap.
        """
        self._last_heartbeat_ms = min(self._last_heartbeat_ms + stall_ms, now_ms)
        if isinstance(self._state, _Preparing | _Leading):
            last_contact_ms = self._state.last_contact_ms
            self._state.last_contact_ms = {
                host: min(ms + stall_ms, now_ms) for host, ms in last_contact_ms.items()
            }

    def handle_time(self, cluster_map: ClusterMap, *, now_ms: int) -> None:
        """Run the timers: start an election, resend requests, step down without a quorum, or propose queued
        changes.

        Args:
            cluster_map: The latest cluster map that is known to be committed.
            now_ms: The monotonic time.
        """
        match self._state:
            case None:
                if self._host_id in cluster_map.voters and self._election_timed_out(now_ms):
                    self._start_pre_vote(cluster_map, now_ms)
            case _PreVoting() as state:
                if not self._election_timed_out(now_ms):
                    self._state = None
                elif now_ms >= state.resend_ms:
                    self._start_pre_vote(cluster_map, now_ms)
            case _Preparing() as state:
                if now_ms >= state.resend_ms:
                    self._continue_phase_1(state, cluster_map, now_ms)
            case _Leading() as state:
                if not self._has_quorum_contact(state.cluster_map, state, now_ms):
                    # Check-quorum: a leader that can send but not receive would otherwise block elections
                    # forever.
                    self._step_down(now_ms)
                elif state.proposed is not None and now_ms >= state.resend_ms:
                    self._send_accepts(state, now_ms)
                    if not self.is_leader:
                        self._send_heartbeats(state.proposed, cluster_map.version)
                else:
                    self._propose_next(state, now_ms)

    def next_deadline_ms(self, cluster_map: ClusterMap) -> int | None:
        """Return when :meth:`handle_time` must next be called, or None if no timer is pending."""
        match self._state:
            case None:
                return self._election_ms if self._host_id in cluster_map.voters else None
            case _Leading() as state:
                if state.proposed is not None:
                    return state.resend_ms
                if all(isinstance(each.change, ChangeVoter) for each in self._queued):
                    return state.voters_frozen_until_ms if self._queued else None
                return 0
            case state:
                return state.resend_ms

    def handle_pre_vote(self, sender: HostId, message: PreVote, *, now_ms: int) -> None:
        """Reply to a pre-vote. It is granted if this host has had no recent contact with a coordinator."""
        is_granted = not self.is_leader and now_ms - self._last_heartbeat_ms >= ELECTION_TIMEOUT_MS
        self._outbox.send(sender, PreVoteReply(round=message.round, is_granted=is_granted))

    def handle_pre_vote_reply(
        self, sender: HostId, message: PreVoteReply, cluster_map: ClusterMap, *, now_ms: int
    ) -> None:
        """Count a pre-vote reply, and start phase 1 once a quorum has granted the pre-vote."""
        state = self._state
        if isinstance(state, _PreVoting) and message.round in state.granted_by and message.is_granted:
            state.granted_by[message.round].add(sender)
            if cluster_map.has_quorum(state.granted_by[message.round]):
                self._start_phase_1(cluster_map, now_ms)

    def handle_promise(self, sender: HostId, message: Promise, *, now_ms: int) -> None:
        """Count a promise (phase 1b). With a quorum, start phase 2 for the newest accepted map."""
        state = self._state
        if not isinstance(state, _Preparing) or message.ballot != self.ballot:
            return
        if not state.promised_by:
            # The first promise arrives right after the ballot has become durable.
            write_ms = now_ms - state.started_ms
            self._backoff_ms = min(write_ms + self._rng.randint(0, write_ms), BACKOFF_MAX_MS)
        state.promised_by.add(sender)
        state.last_contact_ms[sender] = now_ms
        if state.best is None or _promise_sort_key(message) > _promise_sort_key(state.best):
            state.best = message
            # This map may name voters that have not been sent a `Prepare` yet.
            self._send_prepares(message.accepted, state)
            for voter in sorted(_joint_voters(message.accepted)):
                state.last_contact_ms.setdefault(voter, now_ms)
        recovered = state.best.accepted
        if recovered.has_quorum(state.promised_by):
            self._state = leading = _Leading(
                cluster_map=recovered,
                proposed=recovered,
                accepted_by=set(),
                resend_ms=now_ms,
                last_contact_ms=dict.fromkeys(sorted(_joint_voters(recovered)), now_ms),
                voters_frozen_until_ms=now_ms,
            )
            self._send_accepts(leading, now_ms)

    def handle_accepted(self, sender: HostId, message: Accepted, *, now_ms: int) -> None:
        """Count an acceptance (phase 2b), and commit the proposed map once a joint quorum has accepted it."""
        state = self._state
        if not isinstance(state, _Leading) or message.ballot != self.ballot:
            return
        state.last_contact_ms[sender] = now_ms
        if message.version != (state.proposed or state.cluster_map).version:
            return
        state.accepted_by.add(sender)
        if state.proposed is not None and state.proposed.has_quorum(state.accepted_by):
            is_first = state.cluster_map is state.proposed
            if is_first or state.proposed.voters_version != state.cluster_map.voters_version:
                state.voters_frozen_until_ms = now_ms + GRANT_DURATION_MS
            state.cluster_map, state.proposed = state.proposed, None
            for proposal in state.batch:
                proposal.is_committed = True
            state.batch = []
            self._on_commit(state.cluster_map)
            if self._host_id in state.cluster_map.voters:
                self._propose_next(state, now_ms)
            else:
                self._step_down(now_ms)

    def handle_nack(self, message: Nack, *, now_ms: int) -> None:
        """Handle a nack: step down if it rejects this host's current ballot."""
        self._highest_ballot_number = max(self._highest_ballot_number, message.promised.number)
        if message.ballot == self.ballot and self.ballot.host_id == self._host_id:
            self._step_down(now_ms)

    def handle_heartbeat_reply(self, sender: HostId, *, now_ms: int) -> None:
        """Record a voter's heartbeat reply, and resend the committed map if that voter has not accepted
        it.
        """
        state = self._state
        if isinstance(state, _Preparing) and state.best is not None:
            state.last_contact_ms[sender] = now_ms
        if not isinstance(state, _Leading):
            return
        state.last_contact_ms[sender] = now_ms
        if state.cluster_map.settings.is_large and now_ms < state.resend_ms:
            return
        if state.proposed is None and sender in _joint_voters(state.cluster_map) - state.accepted_by:
            # The voter missed this version, and bases its reports on an older map.
            self._outbox.send(sender, Accept(ballot=self.ballot, cluster_map=state.cluster_map))

    def defer_to_candidate(self, ballot: Ballot, *, now_ms: int) -> None:
        """Restart the election timer after promising another candidate, so that the candidate has time to
        finish.
        """
        self._highest_ballot_number = max(self._highest_ballot_number, ballot.number)
        if ballot.host_id != self._host_id:
            self._last_heartbeat_ms = now_ms

    def _has_quorum_contact(self, cluster_map: ClusterMap, state: _Preparing | _Leading, now_ms: int) -> bool:
        """Whether a quorum has replied recently."""
        recent = {host for host, ms in state.last_contact_ms.items() if now_ms - ms < 2 * ELECTION_TIMEOUT_MS}
        return cluster_map.has_quorum(recent | {self._host_id})

    @property
    def _election_ms(self) -> int:
        """When this host starts an election, unless it receives a heartbeat before."""
        return self._last_heartbeat_ms + ELECTION_TIMEOUT_MS + self._election_jitter_ms + self._backoff_ms

    def _election_timed_out(self, now_ms: int) -> bool:
        return now_ms >= self._election_ms

    def _start_pre_vote(self, cluster_map: ClusterMap, now_ms: int) -> None:
        self._pre_vote_round += 1
        # Randomize the election timeout, so that the first candidate can finish before the next one starts.
        self._election_jitter_ms = self._rng.randrange(ELECTION_TIMEOUT_MS)
        granted_by = self._state.granted_by if isinstance(self._state, _PreVoting) else {}
        granted_by[self._pre_vote_round] = {self._host_id}
        granted_by.pop(self._pre_vote_round - PRE_VOTE_ROUNDS_MAX, None)
        self._state = _PreVoting(granted_by=granted_by, resend_ms=now_ms + RESEND_INTERVAL_MS)
        if cluster_map.has_quorum({self._host_id}):
            self._start_phase_1(cluster_map, now_ms)
            return
        for voter in sorted(_joint_voters(cluster_map) - {self._host_id}):
            self._outbox.send(voter, PreVote(round=self._pre_vote_round))

    def _start_phase_1(self, cluster_map: ClusterMap, now_ms: int) -> None:
        self._highest_ballot_number += 1
        self.ballot = Ballot(number=self._highest_ballot_number, host_id=self._host_id)
        self._acceptor.promise_own_ballot(self.ballot)
        self._state = state = _Preparing(
            promised_by=set(), best=None, started_ms=now_ms, resend_ms=now_ms + RESEND_INTERVAL_MS
        )
        self._send_prepares(cluster_map, state)

    def _continue_phase_1(self, state: _Preparing, cluster_map: ClusterMap, now_ms: int) -> None:
        """Resend `Prepare` with the same ballot, or slow promises would never count. An acceptor that has
        promised another candidate replies with a nack.
        """
        state.resend_ms = now_ms + RESEND_INTERVAL_MS
        if state.best is None:
            # No heartbeats yet: a candidate whose disk has stalled must not delay the other voters.
            self._send_prepares(cluster_map, state)
        elif self._has_quorum_contact(state.best.accepted, state, now_ms):
            self._send_prepares(state.best.accepted, state)
            self._send_heartbeats(state.best.accepted, cluster_map.version)
        else:
            self._step_down(now_ms)

    def _send_heartbeats(self, found: ClusterMap, committed_version: int) -> None:
        """Send a candidate's heartbeats. Unlike the replies to its requests, their replies need no disk."""
        for voter in sorted(_joint_voters(found) - {self._host_id}):
            self._outbox.send(voter, Heartbeat(ballot=self.ballot, version=committed_version))

    def _send_prepares(self, cluster_map: ClusterMap, state: _Preparing) -> None:
        for voter in sorted(_joint_voters(cluster_map) - state.promised_by):
            self._outbox.send_after_save(voter, Prepare(ballot=self.ballot))

    def _propose_next(self, state: _Leading, now_ms: int) -> None:
        if state.proposed is not None or not self._queued:
            return
        is_early = now_ms < state.voters_frozen_until_ms
        deferred = [each for each in self._queued if is_early and isinstance(each.change, ChangeVoter)]
        batch = [each for each in self._queued if each not in deferred]
        proposed, rejected = apply_changes(state.cluster_map, [each.change for each in batch])
        self._queued = deque(deferred)
        reasons = {id(change): reason for change, reason in rejected}
        for proposal in batch:
            proposal.problem = reasons.get(id(proposal.change), "")
        if proposed is state.cluster_map:
            # The map is unchanged, so the changes that were not rejected succeed without a Paxos round.
            for proposal in batch:
                proposal.is_committed = not proposal.problem
            return
        state.batch = [each for each in batch if not each.problem]
        # Acceptors that have the previous version get only a delta. A resend carries the complete map.
        up_to_date = state.accepted_by - {self._host_id}
        state.proposed, state.accepted_by = proposed, set()
        self._send_accepts(state, now_ms, up_to_date)

    def _send_accepts(self, state: _Leading, now_ms: int, up_to_date: Collection[HostId] = ()) -> None:
        if state.proposed is None:
            return
        is_large = state.proposed.settings.is_large
        state.resend_ms = now_ms + (LARGE_RESEND_INTERVAL_MS if is_large else RESEND_INTERVAL_MS)
        full_accept = Accept(ballot=self.ballot, cluster_map=state.proposed)
        change = AcceptDelta(ballot=self.ballot, delta=compute_delta(state.cluster_map, state.proposed))
        for voter in sorted(_joint_voters(state.proposed) - state.accepted_by):
            self._outbox.send(voter, change if voter in up_to_date else full_accept)

    def _abort_proposals(self) -> None:
        """End this host's term or candidacy, and fail all pending proposals. Proposals in flight may still be
        committed by the next coordinator.
        """
        batch = self._state.batch if isinstance(self._state, _Leading) else []
        for proposal in (*batch, *self._queued):
            proposal.problem = COORDINATOR_CHANGED_ERROR
        self._state = None
        self._queued.clear()

    def _step_down(self, now_ms: int) -> None:
        self._abort_proposals()
        self._last_heartbeat_ms = now_ms
        self._election_jitter_ms = self._rng.randrange(ELECTION_TIMEOUT_MS)


def _joint_voters(cluster_map: ClusterMap) -> set[HostId]:
    return {*cluster_map.voters, *cluster_map.previous_voters}


def _promise_sort_key(promise: Promise) -> tuple[Ballot, int]:
    return promise.accepted_ballot, promise.accepted.version

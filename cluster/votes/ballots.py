"""The Paxos proposer: leader election with pre-vote, phase 1, and one phase 2 round per map version.

The cluster map is a single register that is replaced as a whole. A candidate first collects promises from a
quorum (phase 1). It then commits the newest accepted map that it finds again under its own ballot (phase 2),
and only then proposes changes. Three rules keep committed maps from being lost:

- A version is committed once a joint quorum has it on disk: a majority of its voters, and a majority of the
  voters of the previous version.
- An acceptor rejects ballots lower than the one that it has promised.
- A coordinator proposes no change of its own until the map that it found is committed.
"""

import random
from collections import deque
from collections.abc import Callable, Collection

import attrs

from pycluster.cluster.charter.amendment import amendment_of
from pycluster.cluster.charter.changes import Change, ChangeVoter, amend
from pycluster.cluster.charter.charter import ClusterMap, HostId
from pycluster.cluster.messages.peers import (
    Accept,
    AcceptAmended,
    Accepted,
    Ballot,
    Canvass,
    CanvassAnswer,
    Outvoted,
    Prepare,
    Promise,
)
from pycluster.cluster.votes.leases import PROMISE_MS
from pycluster.cluster.votes.outbox import Outbox
from pycluster.cluster.votes.voter import Voter

REPEAT_MS = 250
"""A request that has had no reply for this long is sent again."""

SILENCE_MS = 700
"""A coordinator may be replaced after this long without a heartbeat, which is nearly three heartbeat
intervals.
"""

CHANGES_WAITING_MAX = 4_096

NOT_DECIDED = "the coordinator changed before the request completed"


@attrs.define(eq=False)
class Proposal:
    """A proposed change. It has finished when `counts` or `problem` is set."""

    change: Change
    counts: bool = False
    problem: str = ""

    @property
    def is_over(self) -> bool:
        """Whether the proposal has been committed or has failed."""
        return self.counts or bool(self.problem)


@attrs.define
class _Canvassing:
    """The pre-vote state: a candidate checks whether a quorum has also lost contact with the coordinator."""

    round: int
    agree: set[HostId]
    repeat_ms: int


@attrs.define
class _Preparing:
    """The phase 1 state: a candidate collects promises, and keeps the one with the newest accepted map."""

    promised: set[HostId]
    best: Promise | None
    repeat_ms: int


@attrs.define
class _Leading:
    """The leader state, in which the coordinator runs phase 2.

    Attributes:
        cluster_map: The last committed map or, at first, the map found in phase 1.
        proposed: The map that is in flight to the acceptors; None while idle.
        accepted_by: The acceptors that have the newest version on disk.
        heard_ms: When each acceptor last replied.
        voters_until_ms: The voters must not change before this time, because a lease granted by the previous
            voters may still be valid.
        carried: The proposals included in `proposed`.
    """

    cluster_map: ClusterMap
    proposed: ClusterMap | None
    accepted_by: set[HostId]
    repeat_ms: int
    heard_ms: dict[HostId, int]
    voters_until_ms: int
    carried: list[Proposal] = attrs.field(factory=list)


class Coordinator:
    """The Paxos proposer of one host. It is a follower most of the time, and otherwise a candidate or the
    leader.

    Args:
        voter: This host's own acceptor.
        host_id: This host.
        rng: Randomizes timeouts, so that two candidates do not preempt each other forever.
        on_count: Called with each map version that this coordinator commits.
    """

    def __init__(
        self,
        voter: Voter,
        host_id: HostId,
        outbox: Outbox,
        rng: random.Random,
        on_count: Callable[[ClusterMap], None],
        *,
        now_ms: int,
    ) -> None:
        self._voter = voter
        self._host_id = host_id
        self._outbox = outbox
        self._rng = rng
        self._on_count = on_count
        self._state: _Canvassing | _Preparing | _Leading | None = None
        self._round = 0
        self._highest = voter.vote.promised.number
        self._waiting: deque[Proposal] = deque()
        self.ballot = voter.vote.promised
        """The highest ballot that this host has started, or has seen a coordinator use."""
        self._heard_ms = now_ms - SILENCE_MS
        self._patience_ms = 0

    @property
    def leads(self) -> bool:
        """Whether this host is the coordinator and has recommitted the map that it found in phase 1."""
        return isinstance(self._state, _Leading) and self._state.cluster_map is not self._state.proposed

    @property
    def is_busy(self) -> bool:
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
        if not self.leads or len(self._waiting) >= CHANGES_WAITING_MAX:
            return None
        self._waiting.append(proposal := Proposal(change))
        return proposal

    def hear(self, ballot: Ballot, *, now_ms: int) -> bool:
        """Record a coordinator's heartbeat or `Accept`. Return False if its ballot has been superseded."""
        if ballot < self._voter.vote.promised or ballot < self.ballot:
            return False
        if ballot != self.ballot and ballot.host_id != self._host_id:
            self._give_up()
        self.ballot = ballot
        self._highest = max(self._highest, ballot.number)
        self._heard_ms = now_ms
        return True

    def excuse(self, late_ms: int, *, now_ms: int) -> None:
        """Extend the timeouts after this host was stalled for `late_ms`, so that peers are not blamed for the
        gap.
        """
        self._heard_ms = min(self._heard_ms + late_ms, now_ms)
        if isinstance(self._state, _Leading):
            heard_ms = self._state.heard_ms
            self._state.heard_ms = {host: min(ms + late_ms, now_ms) for host, ms in heard_ms.items()}

    def handle_time(self, cluster_map: ClusterMap, *, now_ms: int) -> None:
        """Run the timers: start an election, resend requests, step down without a quorum, or propose queued
        changes.

        Args:
            cluster_map: The latest cluster map that is known to be committed.
            now_ms: The monotonic time.
        """
        match self._state:
            case None:
                if self._host_id in cluster_map.voters and self._is_silent(now_ms):
                    self._canvass(cluster_map, now_ms)
            case _Canvassing() as state:
                if not self._is_silent(now_ms):
                    self._state = None
                elif now_ms >= state.repeat_ms:
                    self._canvass(cluster_map, now_ms)
            case _Preparing() as state:
                if now_ms >= state.repeat_ms:
                    # Retry with a higher ballot, because the acceptors may have promised another candidate.
                    self._prepare(cluster_map, now_ms)
            case _Leading() as state:
                if not self._is_heard(state, now_ms):
                    # Check-quorum: a leader that can send but not receive would otherwise block elections
                    # forever.
                    self._stand_down(now_ms)
                elif state.proposed is not None and now_ms >= state.repeat_ms:
                    self._send_accepts(state, now_ms)
                else:
                    self._propose_next(state, now_ms)

    def next_deadline_ms(self, cluster_map: ClusterMap) -> int | None:
        """Return when :meth:`handle_time` must next be called, or None if no timer is pending."""
        match self._state:
            case None:
                in_office = self._host_id in cluster_map.voters
                return self._heard_ms + SILENCE_MS + self._patience_ms if in_office else None
            case _Leading() as state:
                if state.proposed is not None:
                    return state.repeat_ms
                if all(isinstance(each.change, ChangeVoter) for each in self._waiting):
                    return state.voters_until_ms if self._waiting else None
                return 0
            case state:
                return state.repeat_ms

    def handle_canvass(self, sender: HostId, message: Canvass, *, now_ms: int) -> None:
        """Reply to a pre-vote. It is granted if this host has had no recent contact with a coordinator."""
        is_silent = not self.leads and now_ms - self._heard_ms >= SILENCE_MS
        self._outbox.send(sender, CanvassAnswer(round=message.round, is_silent=is_silent))

    def handle_canvass_answer(
        self, sender: HostId, message: CanvassAnswer, cluster_map: ClusterMap, *, now_ms: int
    ) -> None:
        """Count a pre-vote reply, and start phase 1 once a quorum has granted the pre-vote."""
        state = self._state
        if isinstance(state, _Canvassing) and state.round == message.round and message.is_silent:
            state.agree.add(sender)
            if cluster_map.has_majority(state.agree):
                self._prepare(cluster_map, now_ms)

    def handle_promise(self, sender: HostId, message: Promise, *, now_ms: int) -> None:
        """Count a promise (phase 1b). With a quorum, start phase 2 for the newest accepted map."""
        state = self._state
        if not isinstance(state, _Preparing) or message.ballot != self.ballot:
            return
        state.promised.add(sender)
        if state.best is None or _rank(message) > _rank(state.best):
            state.best = message
            # This map may name voters that have not been sent a `Prepare` yet.
            self._ask_promises(message.accepted, state)
        found = state.best.accepted
        if found.has_majority(state.promised):
            self._state = leading = _Leading(
                cluster_map=found,
                proposed=found,
                accepted_by=set(),
                repeat_ms=now_ms,
                heard_ms=dict.fromkeys(sorted(_electorate(found)), now_ms),
                voters_until_ms=now_ms,
            )
            self._send_accepts(leading, now_ms)

    def handle_accepted(self, sender: HostId, message: Accepted, *, now_ms: int) -> None:
        """Count an acceptance (phase 2b), and commit the proposed map once a joint quorum has accepted it."""
        state = self._state
        if not isinstance(state, _Leading) or message.ballot != self.ballot:
            return
        state.heard_ms[sender] = now_ms
        if message.version != (state.proposed or state.cluster_map).version:
            return
        state.accepted_by.add(sender)
        if state.proposed is not None and state.proposed.has_majority(state.accepted_by):
            is_first = state.cluster_map is state.proposed
            if is_first or state.proposed.voters_version != state.cluster_map.voters_version:
                state.voters_until_ms = now_ms + PROMISE_MS
            state.cluster_map, state.proposed = state.proposed, None
            for proposal in state.carried:
                proposal.counts = True
            state.carried = []
            self._on_count(state.cluster_map)
            if self._host_id in state.cluster_map.voters:
                self._propose_next(state, now_ms)
            else:
                self._stand_down(now_ms)

    def handle_outvoted(self, message: Outvoted, *, now_ms: int) -> None:
        """Handle a nack: step down if it rejects this host's current ballot."""
        self._highest = max(self._highest, message.promised.number)
        if message.ballot == self.ballot and self.ballot.host_id == self._host_id:
            self._stand_down(now_ms)

    def hear_voter(self, sender: HostId, *, now_ms: int) -> None:
        """Record a voter's heartbeat reply, and resend the committed map if that voter has not accepted
        it.
        """
        state = self._state
        if not isinstance(state, _Leading):
            return
        state.heard_ms[sender] = now_ms
        if state.proposed is None and sender in _electorate(state.cluster_map) - state.accepted_by:
            # The voter missed this version, and bases its reports on an older map.
            self._outbox.send(sender, Accept(ballot=self.ballot, cluster_map=state.cluster_map))

    def give_way(self, ballot: Ballot, *, now_ms: int) -> None:
        """Restart the election timer after promising another candidate, so that it has time to finish."""
        self._highest = max(self._highest, ballot.number)
        if ballot.host_id != self._host_id:
            self._heard_ms = now_ms

    def _is_heard(self, state: _Leading, now_ms: int) -> bool:
        """Whether a quorum has replied recently."""
        lately = {host for host, ms in state.heard_ms.items() if now_ms - ms < 2 * SILENCE_MS}
        return state.cluster_map.has_majority(lately | {self._host_id})

    def _is_silent(self, now_ms: int) -> bool:
        return now_ms - self._heard_ms >= SILENCE_MS + self._patience_ms

    def _canvass(self, cluster_map: ClusterMap, now_ms: int) -> None:
        self._round += 1
        # Randomize the election timeout, so that the first candidate can finish before the next one starts.
        self._patience_ms = self._rng.randrange(SILENCE_MS)
        state = _Canvassing(round=self._round, agree={self._host_id}, repeat_ms=now_ms + REPEAT_MS)
        self._state = state
        if cluster_map.has_majority(state.agree):
            self._prepare(cluster_map, now_ms)
            return
        for voter in sorted(_electorate(cluster_map) - {self._host_id}):
            self._outbox.send(voter, Canvass(round=self._round))

    def _prepare(self, cluster_map: ClusterMap, now_ms: int) -> None:
        self._highest += 1
        self.ballot = Ballot(number=self._highest, host_id=self._host_id)
        self._voter.promise_self(self.ballot)
        repeat_ms = now_ms + REPEAT_MS + self._rng.randrange(2 * REPEAT_MS)
        self._state = state = _Preparing(promised=set(), best=None, repeat_ms=repeat_ms)
        self._ask_promises(cluster_map, state)

    def _ask_promises(self, cluster_map: ClusterMap, state: _Preparing) -> None:
        for voter in sorted(_electorate(cluster_map) - state.promised):
            self._outbox.send_saved(voter, Prepare(ballot=self.ballot))

    def _propose_next(self, state: _Leading, now_ms: int) -> None:
        if state.proposed is not None or not self._waiting:
            return
        is_early = now_ms < state.voters_until_ms
        later = [each for each in self._waiting if is_early and isinstance(each.change, ChangeVoter)]
        carried = [each for each in self._waiting if each not in later]
        proposed, refused = amend(state.cluster_map, [each.change for each in carried])
        self._waiting = deque(later)
        reasons = {id(change): reason for change, reason in refused}
        for proposal in carried:
            proposal.problem = reasons.get(id(proposal.change), "")
        if proposed is state.cluster_map:
            # The map is unchanged, so the changes that were not rejected succeed without a Paxos round.
            for proposal in carried:
                proposal.counts = not proposal.problem
            return
        state.carried = [each for each in carried if not each.problem]
        # Acceptors that have the previous version get only a delta. A resend carries the complete map.
        up_to_date = state.accepted_by - {self._host_id}
        state.proposed, state.accepted_by = proposed, set()
        self._send_accepts(state, now_ms, up_to_date)

    def _send_accepts(self, state: _Leading, now_ms: int, up_to_date: Collection[HostId] = ()) -> None:
        if state.proposed is None:
            return
        state.repeat_ms = now_ms + REPEAT_MS
        whole = Accept(ballot=self.ballot, cluster_map=state.proposed)
        change = AcceptAmended(ballot=self.ballot, amendment=amendment_of(state.cluster_map, state.proposed))
        for voter in sorted(_electorate(state.proposed) - state.accepted_by):
            if voter in up_to_date:
                self._outbox.send(voter, change, otherwise=whole)
            else:
                self._outbox.send(voter, whole)

    def _give_up(self) -> None:
        """End this host's term or candidacy, and fail all pending proposals. Those in flight may still be
        committed by the next coordinator.
        """
        carried = self._state.carried if isinstance(self._state, _Leading) else []
        for proposal in (*carried, *self._waiting):
            proposal.problem = NOT_DECIDED
        self._state = None
        self._waiting.clear()

    def _stand_down(self, now_ms: int) -> None:
        self._give_up()
        self._heard_ms = now_ms
        self._patience_ms = self._rng.randrange(SILENCE_MS)


def _electorate(cluster_map: ClusterMap) -> set[HostId]:
    return {*cluster_map.voters, *cluster_map.voters_before}


def _rank(promise: Promise) -> tuple[Ballot, int]:
    return promise.accepted_ballot, promise.accepted.version

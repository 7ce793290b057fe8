"""Host leases: a host's primaries may accept writes only while a majority of the voters grants it a lease.

A host sends a request to the voters four times a second. Once a majority has granted it, the lease lasts
until one second after the request was sent. Each voter honours its grant 5% longer on its own clock, to allow
for clock drift. To replace a host's primaries, the cluster map fences the host: its lease is no longer
renewed, and its shards fail over once a quorum has seen the last lease expire.

Grants are not persisted, so a restarted voter waits for a full grant before it reports any lease as expired.
"""

from collections.abc import Sequence
from math import inf

import attrs

from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.messages.peers import Ballot, LeaseReply, LeaseRequest, VoterReport

LEASE_DURATION_MS = 1_000
RENEW_INTERVAL_MS = LEASE_DURATION_MS // 4
GRANT_DURATION_MS = LEASE_DURATION_MS * 105 // 100

PENDING_ROUNDS_MAX = 4
"""Replies to older rounds are ignored, because the lease that they would grant has almost expired."""


class LeaseHolder:
    """Renews and tracks this host's own lease.

    Args:
        host_id: This host.
        node_timeout_ms: How long a voter waits for a request before it reports this host as unreachable.
        now_ms: The monotonic time. Here and in all methods, it must include time spent suspended.
    """

    def __init__(self, host_id: HostId, outbox: Outbox, *, node_timeout_ms: int, now_ms: int) -> None:
        self._host_id = host_id
        self._outbox = outbox
        self._may_skip_voters = node_timeout_ms >= LEASE_DURATION_MS
        self._round = 0
        self._pending_rounds: dict[int, tuple[int, set[HostId]]] = {}
        self._last_reply_round: dict[HostId, int] = {}
        self._awaited_rounds: dict[HostId, int] = {}
        """The round of the last request to each voter that has not replied to it as expected."""
        self._renew_ms = now_ms
        self._until_ms = 0

    def expires_at_ms(self, cluster_map: ClusterMap, accepted: ClusterMap) -> int | None:
        """Return when the lease expires, or None if this host is the sole voter and needs no lease.

        Args:
            cluster_map: The committed cluster map that this host has applied.
            accepted: The map that this host last accepted as a voter, which may name additional voters.
        """
        only_self = (self._host_id,)
        if all(
            each == only_self for each in (cluster_map.voters, cluster_map.previous_voters, accepted.voters)
        ):
            return None
        return self._until_ms

    def start_initial_lease(self, *, now_ms: int) -> None:
        """Start with one full lease, because this host is about to stop being the sole voter and has needed
        no lease so far.
        """
        self._until_ms = max(self._until_ms, now_ms + LEASE_DURATION_MS)
        self._renew_ms = now_ms

    def handle_time(self, cluster_map: ClusterMap, ballot: Ballot, *, now_ms: int) -> None:
        """Request a renewal if one is due. `ballot` is the ballot of this host's current coordinator."""
        if now_ms < self._renew_ms:
            return
        self._renew_ms = now_ms + RENEW_INTERVAL_MS
        self._round += 1
        self._pending_rounds[self._round] = (now_ms, set())
        self._pending_rounds.pop(self._round - PENDING_ROUNDS_MAX, None)
        # The voters share a request, so that it is encoded only once.
        request: LeaseRequest | None = None
        for voter in self._choose_voters(cluster_map, ballot.host_id, now_ms):
            self._awaited_rounds[voter] = self._round
            got_recent_reply = (
                self._round - self._last_reply_round.get(voter, -PENDING_ROUNDS_MAX) <= PENDING_ROUNDS_MAX
            )
            if request is None or request.got_recent_reply != got_recent_reply:
                request = LeaseRequest(
                    round=self._round,
                    version=cluster_map.version,
                    got_recent_reply=got_recent_reply,
                    ballot_fingerprint=ballot.fingerprint,
                )
            self._outbox.send(voter, request)

    def _choose_voters(self, cluster_map: ClusterMap, coordinator: HostId, now_ms: int) -> Sequence[HostId]:
        """Return the voters that receive this round's request.

        Lease requests are most of a large cluster's idle load. While every voter grants them, a non-voter
        therefore contacts only a majority: the coordinator, and the two halves of the other voters in turn.
        So does a fenced host while every voter replies, or fences would add to the overload that caused them.
        """
        voters = cluster_map.voters
        is_settled = now_ms < self._until_ms or self._is_fenced(cluster_map)
        is_routine = is_settled and self._awaited_rounds.keys().isdisjoint(voters)
        is_eligible = self._may_skip_voters and self._host_id not in voters and len(voters) % 2 == 1
        if not (is_routine and is_eligible and coordinator in voters):
            return voters
        others = [voter for voter in voters if voter != coordinator]
        return [coordinator, *others[self._round % 2 :: 2]]

    def _is_fenced(self, cluster_map: ClusterMap) -> bool:
        host = cluster_map.hosts_by_id.get(self._host_id)
        return host is not None and host.is_fenced

    def next_deadline_ms(self) -> int:
        """Return when :meth:`handle_time` must next be called."""
        return self._renew_ms

    def handle_reply(self, sender: HostId, message: LeaseReply, cluster_map: ClusterMap) -> None:
        """Count a voter's reply, and extend the lease once a majority has granted a round or a later one."""
        self._last_reply_round[sender] = max(message.round, self._last_reply_round.get(sender, 0))
        if message.round not in self._pending_rounds:
            return
        if message.voters_version > cluster_map.voters_version:
            # The voters have changed, so grants from the old set are no longer valid.
            self._pending_rounds.clear()
            return
        is_expected = message.is_granted or self._is_fenced(cluster_map)
        if is_expected and self._awaited_rounds.get(sender) == message.round:
            del self._awaited_rounds[sender]
        if not message.is_granted:
            return
        # A grant outlasts the leases of all earlier rounds, whose requests a busy voter skips.
        for number, (requested_ms, granted) in self._pending_rounds.items():
            if number > message.round or requested_ms + LEASE_DURATION_MS <= self._until_ms:
                continue
            granted.add(sender)
            # No joint quorum is needed: changes of voters are at least one lease apart.
            if 2 * len(granted.intersection(cluster_map.voters)) > len(cluster_map.voters):
                self._until_ms = max(self._until_ms, requested_ms + LEASE_DURATION_MS)


@attrs.define
class _Grant:
    """The expiry of a voter's grant to one host, and the time of its last contact with that host."""

    until_ms: int
    last_contact_ms: int


@attrs.frozen
class _CachedReport:
    """A voter report for the map `accepted`. No timeout changes it before `valid_until_ms`."""

    report: VoterReport
    accepted: ClusterMap
    valid_until_ms: float


class LeaseGrantor:
    """Grants leases as a voter. Grants are not persisted; after a restart, the voter waits out a full lease
    instead.
    """

    def __init__(self, outbox: Outbox, *, now_ms: int) -> None:
        self._outbox = outbox
        self._started_ms = now_ms
        self._voters_version: int | None = None
        self._voters_changed_ms = now_ms
        self._grants: dict[HostId, _Grant] = {}
        self._cached: _CachedReport | None = None
        """The coordinator needs its report after every event, and gets lease requests from all hosts."""

    def handle_request(
        self,
        sender: HostId,
        message: LeaseRequest,
        latest_map: ClusterMap,
        *,
        may_grant: bool = True,
        now_ms: int,
    ) -> None:
        """Grant or deny a host's lease request.

        Args:
            sender: The requesting host.
            message: The request.
            latest_map: The latest cluster map that this voter has accepted or knows to be committed.
            may_grant: False if this voter's state may be stale, so that it may not know which hosts are
                fenced.
            now_ms: The monotonic time.
        """
        host = latest_map.hosts_by_id.get(sender)
        if host is None:
            return
        if self.restores_contact(sender, message):
            self._cached = None
        grant = self._grants.setdefault(sender, _Grant(until_ms=0, last_contact_ms=now_ms))
        if message.got_recent_reply:
            # Only count two-way contact: a host that can send but not receive has no lease, and needs a
            # failover too.
            grant.last_contact_ms = now_ms
        is_granted = may_grant and not host.is_fenced and message.version >= host.fence_changed_version
        if is_granted:
            grant.until_ms = max(grant.until_ms, now_ms + GRANT_DURATION_MS)
            if self._cached is not None and sender in self._cached.report.lease_expired:
                self._cached = None
        self._outbox.send(
            sender,
            LeaseReply(round=message.round, is_granted=is_granted, voters_version=latest_map.voters_version),
        )

    def restores_contact(self, sender: HostId, message: LeaseRequest) -> bool:
        """Whether a request shows two-way contact with a host that the last report lists as unreachable."""
        cached = self._cached
        if cached is None:
            return False
        is_first = sender not in self._grants
        return (message.got_recent_reply or is_first) and sender in cached.report.unreachable

    def compensate_for_stall(self, stall_ms: int, *, now_ms: int) -> None:
        """Do not count the time that this host was stalled as silence of the other hosts. Grants keep their
        expiry times.
        """
        self._cached = None
        for grant in self._grants.values():
            grant.last_contact_ms = min(grant.last_contact_ms + stall_ms, now_ms)

    def build_voter_report(self, accepted: ClusterMap, *, node_timeout_ms: int, now_ms: int) -> VoterReport:
        """Report which hosts are unreachable, and which fenced hosts' leases have expired."""
        cached = self._cached
        if cached is None or cached.accepted is not accepted or now_ms >= cached.valid_until_ms:
            self._cached = cached = self._compute_report(accepted, node_timeout_ms, now_ms)
        return cached.report

    def _compute_report(self, accepted: ClusterMap, node_timeout_ms: int, now_ms: int) -> _CachedReport:
        if accepted.voters_version != self._voters_version:
            if self._voters_version is not None:
                # Restart the timeouts: hosts contact a new voter only after they have learned that it is a
                # voter.
                self._voters_changed_ms = now_ms
            self._voters_version = accepted.voters_version
        unreachable, lease_expired, valid_until_ms = [], [], inf
        for host in accepted.hosts:
            grant = self._grants.get(host.host_id)
            last_contact_ms = grant.last_contact_ms if grant else None
            if not host.is_fenced:
                # Only unfenced hosts get this grace period. A fenced host must actually make contact to be
                # unfenced.
                last_contact_ms = max(self._voters_changed_ms, last_contact_ms or 0)
            if last_contact_ms is None or now_ms - last_contact_ms >= node_timeout_ms:
                unreachable.append(host.host_id)
            else:
                valid_until_ms = min(valid_until_ms, last_contact_ms + node_timeout_ms)
            until_ms = max(self._started_ms + GRANT_DURATION_MS, grant.until_ms if grant else 0)
            if host.is_fenced and now_ms >= until_ms:
                lease_expired.append(host.host_id)
            elif host.is_fenced:
                valid_until_ms = min(valid_until_ms, until_ms)
        report = VoterReport(
            unreachable=tuple(unreachable), lease_expired=tuple(lease_expired), version=accepted.version
        )
        return _CachedReport(report, accepted, valid_until_ms)

"""The coordinator's duties in addition to Paxos: running the controller, fencing hosts and sending
heartbeats.
"""

from collections.abc import Iterable

from pycluster.cluster.care.caretaker import Controller
from pycluster.cluster.care.host_health import HostHealth
from pycluster.cluster.charter.charter import ClusterMap, HostId
from pycluster.cluster.charter.voters import VoterKeeper
from pycluster.cluster.messages.peers import Beat, LeaseRequest, VoterReport
from pycluster.cluster.rules import Rules
from pycluster.cluster.votes.ballots import Coordinator
from pycluster.cluster.votes.outbox import Outbox

BEAT_MS = 250


class CoordinatorDuties:
    """The work that a host does while it is the coordinator. :attr:`controller` is None at all other times.

    Args:
        host_id: This host.
        rules: The failover rules, which are the same on all hosts.
        coordinator: The Paxos proposer, which commits changes while this host is the leader.
        outbox: Collects outgoing messages.
        now_ms: The monotonic time.
    """

    def __init__(
        self, host_id: HostId, rules: Rules, coordinator: Coordinator, outbox: Outbox, *, now_ms: int
    ) -> None:
        self._host_id = host_id
        self._rules = rules
        self._coordinator = coordinator
        self._outbox = outbox
        self.controller: Controller | None = None
        self._hosts = HostHealth()
        self._voters = VoterKeeper()
        self._beat_ms = now_ms

    def handle_report(self, sender: HostId, report: VoterReport) -> None:
        """Record a voter's report on the other hosts."""
        self._hosts.handle_report(sender, report)

    def handle_answer(self, sender: HostId, *, now_ms: int) -> None:
        """Record that a host has responded, which shows that it receives this host's messages."""
        self._voters.handle_answer(sender, now_ms=now_ms)

    def greet(self, host_id: HostId, request: LeaseRequest, cluster_map: ClusterMap, *, now_ms: int) -> None:
        """Handle a lease request as the coordinator: send a heartbeat if the requester follows a different
        ballot.
        """
        if not self._coordinator.leads or host_id == self._host_id:
            return
        if request.is_answered:
            self._voters.handle_answer(host_id, now_ms=now_ms)
        if request.ballot != self._coordinator.ballot.mark:
            self._beat(host_id, cluster_map)

    def lead(self, cluster_map: ClusterMap, report: VoterReport | None, *, now_ms: int) -> None:
        """Run the duties that are due. Call this only while this host is the coordinator.

        `report` is this host's own voter report, or None in a single-host cluster.
        """
        if self.controller is None:
            self.controller = Controller(self._rules)
            self.controller.handle_cluster_map(cluster_map)
            self._hosts.forget()
            self._voters = VoterKeeper()
            self._beat_ms = now_ms + BEAT_MS
            self._beat_all(cluster_map.hosts_by_id, cluster_map)
        elif now_ms >= self._beat_ms:
            # Heartbeats go only to voters and unresponsive hosts. The others confirm the coordinator's ballot
            # in their lease requests. A host that sends none may have moved on to a higher ballot, and
            # replies with a nack.
            self._beat_ms = now_ms + BEAT_MS
            unheard = self._voters.unheard(cluster_map, now_ms=now_ms)
            self._beat_all({*cluster_map.voters, *cluster_map.voters_before, *unheard}, cluster_map)
        if report is not None:
            self._judge_hosts(self.controller, cluster_map, report, now_ms)
        changes, directives = self.controller.look(now_ms=now_ms)
        for change in changes:
            self._coordinator.propose(change)
        for directive in directives:
            self._outbox.send(cluster_map.members_by_id[directive.incarnation.node_id].host_id, directive)
        if changes:
            self._coordinator.handle_time(cluster_map, now_ms=now_ms)

    def leave(self) -> None:
        """Stop the controller and fail its pending requests, because this host is no longer the
        coordinator.
        """
        if self.controller is not None:
            self.controller.give_up()
            self.controller = None

    def next_deadline_ms(self, *, has_peers: bool) -> int | None:
        """Return when :meth:`lead` must next be called, or None if no timer is pending."""
        if self.controller is None:
            return None
        deadlines = [self.controller.next_deadline_ms(), self._beat_ms if has_peers else None]
        return min((each for each in deadlines if each is not None), default=None)

    def _judge_hosts(
        self, controller: Controller, cluster_map: ClusterMap, report: VoterReport, now_ms: int
    ) -> None:
        """Fence hosts that a quorum cannot reach, unfence those that have recovered, and adjust the
        voters.
        """
        self._hosts.handle_report(self._host_id, report)
        verdict = self._hosts.judge(cluster_map)
        for change in verdict.changes:
            self._coordinator.propose(change)
        controller.handle_hosts(silent=verdict.silent, over=verdict.over)
        if (wanted := self._voters.decide(cluster_map, self._host_id, now_ms=now_ms)) is not None:
            self._coordinator.propose(wanted)

    def _beat_all(self, host_ids: Iterable[HostId], cluster_map: ClusterMap) -> None:
        for host_id in sorted(host_ids):
            if host_id != self._host_id:
                self._beat(host_id, cluster_map)

    def _beat(self, host_id: HostId, cluster_map: ClusterMap) -> None:
        self._outbox.send(host_id, Beat(ballot=self._coordinator.ballot, version=cluster_map.version))

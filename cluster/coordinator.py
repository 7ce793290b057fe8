"""The coordinator's duties in addition to Paxos: running the controller and automatic placement, fencing
hosts and sending heartbeats.
"""

from collections.abc import Iterable, Sequence

from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.consensus.proposer import Coordinator, Proposal
from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.controller.gossip import Gossip
from pycluster.cluster.controller.host_health import HostHealth
from pycluster.cluster.history.recorder import FailoverRecorder
from pycluster.cluster.map.changes import Change, SetHostFenced
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.voters import RESPONSIVE_WINDOW_MS, VoterSelector
from pycluster.cluster.messages.peers import Heartbeat, LeaseRequest, VoterReport
from pycluster.cluster.placement.driver import PlacementDriver
from pycluster.cluster.placement.retirement import RETIRE_INTERVAL_MS, retirement_changes
from pycluster.cluster.rules import FailoverRules

HEARTBEAT_INTERVAL_MS = 250
UNFENCE_INTERVAL_MS = 200
"""The minimum time between versions that only unfence hosts, so that returning hosts share a version."""


class CoordinatorDuties:
    """The work that a host does while it is the coordinator. :attr:`controller` and :attr:`placement` are
    None at all other times.

    Args:
        host_id: This host.
        rules: The failover rules, which are the same on all hosts.
        coordinator: The Paxos proposer, which commits changes while this host is the leader.
        gossip: The state of the other hosts' nodes.
        recorder: Adds the records to the promotions.
        outbox: Collects outgoing messages.
        now_ms: The monotonic time.
    """

    def __init__(
        self,
        host_id: HostId,
        rules: FailoverRules,
        coordinator: Coordinator,
        gossip: Gossip,
        recorder: FailoverRecorder,
        outbox: Outbox,
        *,
        now_ms: int,
    ) -> None:
        self._host_id = host_id
        self._rules = rules
        self._coordinator = coordinator
        self._gossip = gossip
        self._recorder = recorder
        self._outbox = outbox
        self.controller: Controller | None = None
        self.placement: PlacementDriver | None = None
        self._retire_ms = 0
        self._fence_proposals: dict[HostId, Proposal] = {}
        self._next_unfence_ms = now_ms
        self._confirmed_ms: dict[HostId, int] = {}
        """When each host last confirmed this coordinator's ballot in a lease request."""
        self._host_health = HostHealth()
        self._voter_selector = VoterSelector()
        self._next_heartbeat_ms = now_ms
        self._coordinator_seen_ms = now_ms

    def record_heartbeat(self, *, now_ms: int) -> None:
        """Record that another host is acting as the coordinator."""
        self._coordinator_seen_ms = now_ms

    def handle_report(self, sender: HostId, report: VoterReport) -> None:
        """Record a voter's report on the other hosts."""
        self._host_health.handle_report(sender, report)

    def record_contact(self, sender: HostId, *, now_ms: int) -> None:
        """Record that a host has responded, which shows that it receives this host's messages."""
        self._voter_selector.record_contact(sender, now_ms=now_ms)

    def record_staleness(self, sender: HostId, *, is_stale: bool) -> None:
        """Record whether a host has stopped voting because its state file is stale."""
        self._voter_selector.record_staleness(sender, is_stale=is_stale)

    def handle_lease_request(
        self, host_id: HostId, request: LeaseRequest, cluster_map: ClusterMap, *, now_ms: int
    ) -> None:
        """Handle a lease request as the coordinator: send a heartbeat if the requester follows a different
        ballot.
        """
        if not self._coordinator.is_leader or host_id == self._host_id:
            return
        if request.got_recent_reply:
            self._voter_selector.record_contact(host_id, now_ms=now_ms)
        if request.ballot_fingerprint != self._coordinator.ballot.fingerprint:
            self._send_heartbeat(host_id, cluster_map)
        elif host_id in cluster_map.hosts_by_id:
            self._confirmed_ms[host_id] = now_ms

    def run_duties(self, cluster_map: ClusterMap, report: VoterReport | None, *, now_ms: int) -> None:
        """Run the duties that are due. Call this only while this host is the coordinator.

        `report` is this host's own voter report, or None in a single-host cluster.
        """
        if self.controller is None or self.placement is None:
            self.controller = Controller(self._rules, election_ms=now_ms - self._coordinator_seen_ms)
            # The host of the previous coordinator may be lost, and would then never report.
            self.controller.incarnations.record_up_to_date_replicas(self._gossip.up_to_date_replicas())
            self.controller.handle_cluster_map(cluster_map)
            self.placement = PlacementDriver(self.controller, self._propose, self._rules.ack_replicas)
            self._host_health.clear()
            self._confirmed_ms.clear()
            self._voter_selector = VoterSelector()
            self._next_heartbeat_ms = now_ms + HEARTBEAT_INTERVAL_MS
            self._send_heartbeats(cluster_map.hosts_by_id, cluster_map)
        elif now_ms >= self._next_heartbeat_ms:
            # Heartbeats go only to voters and silent hosts. The other hosts confirm the coordinator's
            # ballot in their lease requests. A host that sends no lease requests may have moved on to a
            # higher ballot, and replies with a nack.
            self._next_heartbeat_ms = now_ms + HEARTBEAT_INTERVAL_MS
            unresponsive = self._voter_selector.unresponsive_hosts(cluster_map, now_ms=now_ms)
            # Automatic placement and zones change voters in quick succession, and each change delays the
            # fence of a failed host. Its primaries must keep their in-sync replicas until then.
            moves_voters = cluster_map.placement.is_auto or cluster_map.has_zones
            silent = unresponsive - {self._host_id} if moves_voters else ()
            self.controller.incarnations.silent_hosts = frozenset(silent)
            since_ms = now_ms - RESPONSIVE_WINDOW_MS
            unconfirmed = {
                each for each in unresponsive if self._confirmed_ms.get(each, since_ms) <= since_ms
            }
            self._send_heartbeats(
                {*cluster_map.voters, *cluster_map.previous_voters, *unconfirmed}, cluster_map
            )
        self._coordinator_seen_ms = now_ms
        if report is not None:
            self._reconcile_hosts(self.controller, cluster_map, report, now_ms)
        changes, directives = self.controller.reconcile(now_ms=now_ms)
        self._recorder.propose(changes, self._coordinator)
        self.placement.reconcile(cluster_map, now_ms=now_ms)
        for directive in directives:
            self._outbox.send(cluster_map.members_by_id[directive.incarnation.node_id].host_id, directive)
        if changes:
            self._coordinator.handle_time(cluster_map, now_ms=now_ms)

    def step_down(self) -> None:
        """Stop the controller and fail its pending requests, because this host is no longer the
        coordinator.
        """
        if self.controller is not None:
            self.controller.abort_requests()
            self.controller = self.placement = None

    def next_deadline_ms(self, *, has_peers: bool) -> int | None:
        """Return when :meth:`run_duties` must next be called, or None if no timer is pending."""
        if self.controller is None or self.placement is None:
            return None
        deadlines = [self.controller.next_deadline_ms(), self._next_heartbeat_ms if has_peers else None]
        deadlines.append(self.placement.next_deadline_ms())
        return min((each for each in deadlines if each is not None), default=None)

    def _reconcile_hosts(
        self, controller: Controller, cluster_map: ClusterMap, report: VoterReport, now_ms: int
    ) -> None:
        """Fence hosts that a quorum cannot reach, unfence those that have recovered, and adjust the
        voters.
        """
        self._host_health.handle_report(self._host_id, report)
        verdict = self._host_health.verdict(cluster_map)
        if verdict.changes:
            self._propose_fences(verdict.changes, now_ms)
        controller.handle_host_verdict(unreachable=verdict.unreachable, lease_expired=verdict.lease_expired)
        voter_change = self._voter_selector.decide(cluster_map, self._host_id, now_ms=now_ms)
        if cluster_map.draining_hosts and cluster_map.voters == cluster_map.previous_voters:
            unresponsive = self._voter_selector.unresponsive_hosts(cluster_map, now_ms=now_ms)
            retirement = retirement_changes(cluster_map, unresponsive - {self._host_id})
            # The selector would make a drained host a voter again.
            voter_change = None if retirement else voter_change
            self._retire(retirement, now_ms)
        if voter_change is not None:
            self._coordinator.propose(voter_change)

    def _propose_fences(self, changes: Sequence[SetHostFenced], now_ms: int) -> None:
        """Propose the fences and unfences that are not pending yet. Only unfences may be delayed."""
        pending = {host_id: each for host_id, each in self._fence_proposals.items() if not each.is_done}
        new = [change for change in changes if change.host_id not in pending]
        if any(change.is_fenced for change in new) or (new and now_ms >= self._next_unfence_ms):
            self._next_unfence_ms = now_ms + UNFENCE_INTERVAL_MS
            pending |= {change.host_id: self._propose(change) for change in new}
        self._fence_proposals = pending

    def _retire(self, changes: list[Change], now_ms: int) -> None:
        """Propose the changes that remove drained hosts, unless the previous ones may still be queued."""
        if changes and now_ms >= self._retire_ms:
            self._retire_ms = now_ms + RETIRE_INTERVAL_MS
            for change in changes:
                self._coordinator.propose(change)

    def _propose(self, change: Change) -> Proposal:
        return self._coordinator.propose(change) or Proposal(change, problem="too many changes are queued")

    def _send_heartbeats(self, host_ids: Iterable[HostId], cluster_map: ClusterMap) -> None:
        for host_id in sorted(host_ids):
            if host_id != self._host_id:
                self._send_heartbeat(host_id, cluster_map)

    def _send_heartbeat(self, host_id: HostId, cluster_map: ClusterMap) -> None:
        self._outbox.send(host_id, Heartbeat(ballot=self._coordinator.ballot, version=cluster_map.version))

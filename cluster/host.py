"""One host's bus as a sans-I/O state machine, run by both the bus process and the simulator.

It does no I/O and reads no clock. After each event, the caller gets a step from :meth:`Host.poll_step` and
executes it in this order: send the messages in `send`, persist `save`, send the messages in `then_send`, and
call :meth:`Host.handle_state_saved`.
"""

import random
from collections.abc import Iterable, Mapping

import attrs

from pycluster.cluster.consensus.distribution import MapDistributor
from pycluster.cluster.consensus.leases import LeaseGrantor, LeaseHolder
from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.consensus.participant import ConsensusMessage as AgreementMessage
from pycluster.cluster.consensus.participant import PaxosParticipant
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.consensus.proposer import Proposal
from pycluster.cluster.controller.delays import StateWriteTimer
from pycluster.cluster.controller.gossip import Gossip
from pycluster.cluster.controller.hung_nodes import should_defer_kill
from pycluster.cluster.controller.migration import Migration
from pycluster.cluster.controller.node_health import LocalNodeState, NodeHealth
from pycluster.cluster.controller.progress import Activity
from pycluster.cluster.controller.replica_move import ReplicaMove
from pycluster.cluster.controller.replication_health import ReplicationHealth
from pycluster.cluster.controller.reporter import HostReporter
from pycluster.cluster.controller.switchover import Switchover
from pycluster.cluster.coordinator import CoordinatorDuties
from pycluster.cluster.history.recorder import FailoverRecorder
from pycluster.cluster.map.changes import Change
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord
from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.constants import SEQ_NUMBERS_PER_INCARNATION
from pycluster.cluster.messages.incarnations import ExportDirective, NodeDirective
from pycluster.cluster.messages.peers import (
    Accept,
    AcceptDelta,
    Accepted,
    CommittedDelta,
    CommittedMap,
    GossipDigest,
    GossipUpdate,
    GossipVersionVector,
    Heartbeat,
    HeartbeatReply,
    HostReport,
    HostReportAck,
    LeaseReply,
    LeaseRequest,
    MapRequest,
    Nack,
    NodeGossip,
    VoterReport,
)
from pycluster.cluster.placement.driver import PlacementDriver
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.step import Step, StepQueue
from pycluster.cluster.view import NodeId, ShardId

STALL_THRESHOLD_MS = 100
"""A bus that wakes up this long after its deadline was stalled, and may have missed messages."""


class Host:
    """The state machine of one host: consensus, leases, gossip and, on the coordinator, the controller.

    Args:
        persistent_state: The persistent state, either loaded from disk or newly created.
        rules: The failover rules, which are the same on all hosts.
        rng: The source of jitter, which keeps hosts from acting at the same moment.
        now_ms: The monotonic time, including time spent suspended.
    """

    def __init__(
        self, persistent_state: PersistentState, rules: FailoverRules, rng: random.Random, *, now_ms: int
    ) -> None:
        self.host_id = persistent_state.host_id
        self._rules = rules
        self._incarnation = persistent_state.incarnation + 1
        self._outbox = Outbox()
        self._outbox.must_save = True
        self._steps = StepQueue(self.host_id, self._outbox)
        self.cluster_map = persistent_state.committed_map
        """The latest cluster map that is known to be committed."""
        self._peers = self._find_peers()
        self._distributor = MapDistributor(self.host_id, self.cluster_map, self._outbox)
        self.nodes = NodeHealth(self._members(), node_timeout_ms=rules.node_timeout_ms, now_ms=now_ms)
        self._consensus = PaxosParticipant(
            persistent_state.acceptor_state, self.host_id, self._outbox, rng, self._on_commit, now_ms=now_ms
        )
        self._coordinator = self._consensus.coordinator
        first_seq = self._incarnation * SEQ_NUMBERS_PER_INCARNATION
        self._gossip = Gossip(self.host_id, first_seq, self._outbox, rng, now_ms=now_ms)
        self._lease_holder = LeaseHolder(
            self.host_id, self._outbox, node_timeout_ms=rules.node_timeout_ms, now_ms=now_ms
        )
        self._lease_grantor = LeaseGrantor(self._outbox, now_ms=now_ms)
        self.failovers = FailoverRecorder(self.host_id, self.cluster_map)
        """The records for the history file, which the caller must take after each event."""
        self._duties = CoordinatorDuties(
            self.host_id, rules, self._coordinator, self._gossip, self.failovers, self._outbox, now_ms=now_ms
        )
        self._reporter = HostReporter(first_seq, self._outbox, rules, now_ms=now_ms)
        self._replication = ReplicationHealth(rules.ack_replicas)
        self._state_write = StateWriteTimer()
        self._event_ms = now_ms
        self._saving_version = self._durable_version = persistent_state.acceptor_state.accepted.version
        """The versions of the accepted map in the last save that has started, and in the state file."""
        self._expected_wake_ms: int | None = None
        self._healthy_inputs: object = None
        """The inputs of the last complete health check, if it found no fault. Valid for one node timeout."""
        self._is_start_persisted = False
        """Whether this start has been persisted. Until then, the next start would reuse this start's sequence
        numbers.
        """

    # State that the caller may read

    @property
    def lease_until_ms(self) -> int | None:
        """The time until which this host's primaries may accept writes, or None if the host needs no
        lease.
        """
        return self._lease_holder.expires_at_ms(self.cluster_map, self._consensus.acceptor.state.accepted)

    @property
    def ack_replicas(self) -> int:
        """The number of replicas that must acknowledge a write; 0 in eventual mode."""
        return self._rules.ack_replicas

    @property
    def _has_peers(self) -> bool:
        return len(self.cluster_map.hosts) > 1

    @property
    def node_states(self) -> Mapping[NodeId, LocalNodeState | NodeGossip]:
        """The health of the nodes of all hosts, as known to this host."""
        return (
            self._gossip.node_states(self.cluster_map, self.nodes.node_states)
            if self._has_peers
            else self.nodes.node_states
        )

    @property
    def node_state_change_count(self) -> int:
        """A counter that increases with every change of :attr:`node_states`."""
        return self.nodes.change_count + self._gossip.change_count

    @property
    def is_coordinator(self) -> bool:
        """Whether this host is the coordinator."""
        return self._coordinator.is_leader

    @property
    def coordinator(self) -> HostId:
        """The current coordinator, as known to this host."""
        return self._coordinator.coordinator

    @property
    def outdated_hosts(self) -> tuple[HostRecord, ...]:
        """The hosts that have not yet confirmed the latest map version. Empty unless this host is the
        coordinator.
        """
        return self._distributor.outdated_hosts() if self.is_coordinator else ()

    @property
    def shard_wait_reasons(self) -> dict[ShardId, str]:
        """The shards that cannot accept writes, each with what it is waiting for. Empty unless this host is
        the coordinator.
        """
        return {} if self._duties.controller is None else self._duties.controller.shard_wait_reasons()

    @property
    def placement(self) -> PlacementDriver | None:
        """The driver of automatic placement. None unless this host is the coordinator."""
        return self._duties.placement

    @property
    def hosts_with_expired_leases(self) -> frozenset[HostId]:
        """The fenced hosts that can accept no more writes. Empty unless this host is the coordinator."""
        controller = self._duties.controller
        return frozenset() if controller is None else controller.incarnations.lease_expired

    @property
    def wake_ms(self) -> int | None:
        """The result of :meth:`next_deadline_ms` after the last event, but not before that event."""
        return self._expected_wake_ms

    @property
    def incarnation(self) -> int:
        """The number of times that this host's bus has started."""
        return self._incarnation

    def persistent_state(self) -> PersistentState:
        """Return the state that must be persisted."""
        accepted = self._consensus.acceptor.state.accepted
        return PersistentState(
            host_id=self.host_id,
            incarnation=self._incarnation,
            acceptor_state=self._consensus.acceptor.state,
            # Compare the complete maps: a map that was accepted but never committed may have the same
            # version.
            cluster_map=None if accepted == self.cluster_map else self.cluster_map,
        )

    # Events. After passing a node event to `nodes.handle_...`, call `handle_time`.

    def propose(self, change: Change, *, now_ms: int) -> Proposal | None:
        """Propose a map change. Return None if this host is not the coordinator or its proposal queue is
        full.
        """
        proposal = self._coordinator.propose(change)
        self.handle_time(now_ms=now_ms)
        return proposal

    def begin_switchover(
        self, shard_id: ShardId, target: NodeId | None, *, is_forced: bool = False, now_ms: int
    ) -> Switchover | None:
        """Start a switchover of a shard. Return None if this host is not the coordinator."""
        if (controller := self._duties.controller) is None:
            return None
        switchover = controller.begin_switchover(shard_id, target, is_forced=is_forced, now_ms=now_ms)
        self.handle_time(now_ms=now_ms)
        return switchover

    def begin_replica_move(
        self, node_id: NodeId, shard_id: ShardId | None, *, now_ms: int
    ) -> ReplicaMove | None:
        """Start moving a replica to another shard or out of the cluster. Return None if not the
        coordinator.
        """
        if (controller := self._duties.controller) is None:
            return None
        move = controller.begin_replica_move(node_id, shard_id, now_ms=now_ms)
        self.handle_time(now_ms=now_ms)
        return move

    def begin_migration(self, transfer: Transfer, *, now_ms: int) -> Migration | None:
        """Start a slot migration. Return None if this host is not the coordinator."""
        if (controller := self._duties.controller) is None:
            return None
        migration = controller.begin_migration(
            transfer.source, transfer.target, transfer.slots, now_ms=now_ms
        )
        migration.bytes_max = transfer.bytes_max
        self.handle_time(now_ms=now_ms)
        return migration

    def handle_message(self, sender: HostId, message: object, *, now_ms: int) -> None:
        """Handle a message from another host."""
        if not self.handle_routine_renewal(sender, message, now_ms=now_ms):
            self.handle_messages([(sender, message)], now_ms=now_ms)

    def handle_messages(self, messages: Iterable[tuple[HostId, object]], *, now_ms: int) -> None:
        """Handle a batch of messages, each with its sender, and then run the timers once."""
        self._compensate_for_stall(now_ms)
        for sender, message in messages:
            self._handle(sender, message, now_ms)
        self.handle_time(now_ms=now_ms)

    def handle_routine_renewal(self, sender: HostId, message: object, *, now_ms: int) -> bool:
        """Handle a message if it only renews a lease while no timer is due. Return False otherwise.

        Nearly all messages of an idle cluster do, and they need no :meth:`handle_time`.
        """
        if self._expected_wake_ms is None or now_ms >= self._expected_wake_ms:
            return False
        if isinstance(message, LeaseRequest):
            if self.is_coordinator and self._lease_grantor.restores_contact(sender, message):
                return False
        elif not isinstance(message, LeaseReply):
            return False
        self._handle(sender, message, now_ms)
        return True

    def handle_state_saved(self, *, now_ms: int) -> None:
        """Continue after the last step's `save` has become durable and its `then_send` has been sent."""
        self._is_start_persisted, self._durable_version = True, self._saving_version
        self._state_write.finish(now_ms=now_ms)
        for envelope in self._steps.complete_save():
            self._handle(self.host_id, envelope.message, now_ms)
        self.handle_time(now_ms=now_ms)

    def handle_save_failed(self, *, now_ms: int) -> None:
        """Record that the last step's `save` has failed, so that its retries do not count as a slow disk."""
        self._state_write.finish(now_ms=now_ms)

    def check_nodes(self, activities: Mapping[NodeId, Activity], *, now_ms: int, unix_ms: int) -> bool:
        """Run a health check (:meth:`NodeHealth.check`), and schedule hung nodes to be killed unless spared.

        Return False if the check had no effect, because all nodes are as healthy as at the previous one.
        """
        self.nodes.update_state_write_delay(self._state_write.delay_ms(now_ms=now_ms))
        inputs = (
            self.node_state_change_count,
            self.nodes.memory_change_count,
            self.cluster_map.version,
            now_ms // self._rules.node_timeout_ms,
        )
        if inputs == self._healthy_inputs and all(
            activities.get(node_id) is Activity.PROGRESS for node_id in self.nodes.node_states
        ):
            self.nodes.record_healthy_check(now_ms=now_ms)
            return False
        hung = self.nodes.check(activities, now_ms=now_ms, unix_ms=unix_ms)
        spared = [
            incarnation
            for incarnation in hung
            if should_defer_kill(
                self.nodes.node_states[incarnation.node_id], self.cluster_map, self.node_states, self._rules
            )
        ]
        self.nodes.set_kill_deferred(spared)
        self._steps.add_kills(incarnation for incarnation in hung if incarnation not in spared)
        self._replication.check(self.nodes, self.cluster_map, self.node_states, now_ms=now_ms)
        is_healthy = self.nodes.are_all_healthy and self._replication.is_healthy
        self._healthy_inputs = inputs if is_healthy else None
        self.handle_time(now_ms=now_ms)
        return True

    def handle_time(self, *, now_ms: int) -> None:
        """Run all work that is due. Must also be called at :meth:`next_deadline_ms`."""
        self._compensate_for_stall(now_ms)
        self._event_ms = now_ms
        if self._replication.needs_check(self.nodes, self.cluster_map):
            self._replication.check(self.nodes, self.cluster_map, self.node_states, now_ms=now_ms)
        if self._has_peers:
            # Lease requests also serve as the host's heartbeat to the voters. A sole voter therefore sends a
            # lease request to itself, although it needs no lease.
            self._lease_holder.handle_time(self.cluster_map, self._coordinator.ballot, now_ms=now_ms)
            if self._is_start_persisted:
                self._gossip.handle_time(self.nodes, self._peers, now_ms=now_ms)
        self._consensus.handle_time(self.cluster_map, now_ms=now_ms)
        if self._coordinator.is_leader:
            self._run_coordinator_duties(now_ms)
        else:
            self._duties.step_down()
        if self._is_start_persisted:
            self._reporter.handle_time(self.nodes, self.cluster_map, self._coordinator.ballot, now_ms=now_ms)
        self._deliver_loopback(now_ms)
        deadline_ms = self.next_deadline_ms()
        # Clamp to now, so that a deadline that has already passed does not make the next event look late.
        self._expected_wake_ms = None if deadline_ms is None else max(deadline_ms, now_ms)

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`handle_time` must next be called, or None if no timer is pending."""
        deadlines = [self._consensus.next_deadline_ms(self.cluster_map)]
        if self._is_start_persisted:
            deadlines.append(self._reporter.next_deadline_ms())
        if self._has_peers:
            deadlines.append(self._lease_holder.next_deadline_ms())
            if self._is_start_persisted:
                deadlines.append(self._gossip.next_deadline_ms())
        deadlines.append(self._duties.next_deadline_ms(has_peers=self._has_peers))
        return min((each for each in deadlines if each is not None), default=None)

    def poll_step(self) -> Step | None:
        """Return the next step to execute, or None if there is none. At most one save is in flight at a
        time.
        """
        step = self._steps.next_step(self.persistent_state)
        if step is not None and step.save is not None:
            self._saving_version = step.save.acceptor_state.accepted.version
            self._state_write.start(now_ms=self._event_ms)
        return step

    # Helpers

    def _handle(self, sender: HostId, message: object, now_ms: int) -> None:
        match message:
            case LeaseRequest():
                may_grant = self._consensus.may_grant_leases(now_ms=now_ms)
                self._lease_grantor.handle_request(
                    sender, message, self._latest_map, may_grant=may_grant, now_ms=now_ms
                )
                self._distributor.handle_host_version(sender, message.version, now_ms=now_ms)
                self._duties.handle_lease_request(sender, message, self.cluster_map, now_ms=now_ms)
            case LeaseReply():
                self._lease_holder.handle_reply(sender, message, self.cluster_map)
            case Heartbeat():
                if self._coordinator.handle_heartbeat(message.ballot, now_ms=now_ms):
                    self._duties.record_heartbeat(now_ms=now_ms)
                    report, is_stale = self._voter_report(now_ms), self._consensus.is_stale
                    self._outbox.send(
                        sender, HeartbeatReply(ballot=message.ballot, report=report, is_stale=is_stale)
                    )
                else:
                    promised = self._consensus.acceptor.state.promised
                    self._outbox.send(sender, Nack(ballot=message.ballot, promised=promised))
                self._distributor.send_catch_up(sender, message.version)
            case HeartbeatReply():
                self._coordinator.handle_heartbeat_reply(sender, now_ms=now_ms)
                self._duties.handle_report(sender, message.report)
                self._duties.record_contact(sender, now_ms=now_ms)
                self._duties.record_staleness(sender, is_stale=message.is_stale)
            case Accept() | AcceptDelta():
                self._handle_accept(sender, message, now_ms)
            case Accepted():
                self._duties.handle_report(sender, message.report)
                self._handle_consensus_message(sender, message, now_ms)
            case HostReport():
                if (controller := self._duties.controller) is not None:
                    number = controller.handle_report(sender, message)
                    self._outbox.send(sender, HostReportAck(seq=number))
            case HostReportAck():
                self._reporter.handle_ack(message.seq)
            case NodeDirective() | ExportDirective():
                self._steps.add_directive(message)
            case CommittedMap():
                self._adopt_map(message.cluster_map)
            case CommittedDelta():
                if (cluster_map := self._distributor.handle_delta(sender, message.delta)) is not None:
                    self._adopt_map(cluster_map)
            case MapRequest():
                self._distributor.send_catch_up(sender, message.version)
            case GossipUpdate():
                self._gossip.handle_update(sender, message)
            case GossipDigest() if self._is_start_persisted:
                self._gossip.handle_digest(sender, message)
            case GossipVersionVector() if self._is_start_persisted:
                self._gossip.handle_version_vector(sender, message)
            case _ if isinstance(message, AgreementMessage):
                self._handle_consensus_message(sender, message, now_ms)

    @property
    def _latest_map(self) -> ClusterMap:
        """The map that this host has accepted as a voter, or a later map committed without its vote."""
        return max(self._consensus.acceptor.state.accepted, self.cluster_map, key=lambda each: each.version)

    def _handle_consensus_message(self, sender: HostId, message: AgreementMessage, now_ms: int) -> None:
        self._consensus.handle_message(
            sender, message, self.cluster_map, lambda: self._compute_voter_report(now_ms), now_ms=now_ms
        )

    def _handle_accept(self, sender: HostId, message: Accept | AcceptDelta, now_ms: int) -> None:
        needed_lease = self.lease_until_ms is not None
        self._handle_consensus_message(sender, message, now_ms)
        if not needed_lease and self.lease_until_ms is not None:
            # This host stops being the sole voter. Start its lease before the other voters learn of the
            # change.
            self._lease_holder.start_initial_lease(now_ms=now_ms)

    def _voter_report(self, now_ms: int) -> VoterReport:
        """Return this host's voter report. It is empty for a non-voter, which receives no lease requests."""
        # Compute the report even if it is discarded: doing so records when the set of voters changed.
        report = self._durable_voter_report(now_ms)
        is_voter = self.host_id in (*self.cluster_map.voters, *self._consensus.acceptor.state.accepted.voters)
        return report if is_voter else VoterReport()

    def _durable_voter_report(self, now_ms: int) -> VoterReport:
        """Return a report that may be used before the pending save has finished.

        It names the version in the state file, because a restart would forget a later fence and renew a lease
        that the report lists as expired.
        """
        report = self._compute_voter_report(now_ms)
        is_durable = report.version <= self._durable_version
        return report if is_durable else attrs.evolve(report, version=self._durable_version)

    def _compute_voter_report(self, now_ms: int) -> VoterReport:
        return self._lease_grantor.build_voter_report(
            self._consensus.acceptor.state.accepted,
            node_timeout_ms=self._rules.node_timeout_ms,
            now_ms=now_ms,
        )

    def _on_commit(self, cluster_map: ClusterMap) -> None:
        """Adopt and broadcast a map version that this host has committed as the coordinator."""
        self._adopt_map(cluster_map)
        self._distributor.broadcast()

    def _adopt_map(self, cluster_map: ClusterMap) -> None:
        if (
            cluster_map.version > self.cluster_map.version
            and cluster_map.cluster_id == self.cluster_map.cluster_id
        ):
            self._gossip.forget_nodes(
                self.cluster_map.members_by_id.keys() - cluster_map.members_by_id.keys()
            )
            self.cluster_map = cluster_map
            self._peers = self._find_peers()
            self._distributor.record(cluster_map)
            self.failovers.handle_cluster_map(cluster_map)
            self.nodes.set_members(self._members())
            if not cluster_map.has_quorum({self.host_id}):
                # Persist the committed map, or a restart could revert to an older version.
                self._outbox.must_save = True
            if self._duties.controller is not None:
                self._duties.controller.handle_cluster_map(cluster_map)

    def _find_peers(self) -> list[HostId]:
        return [host.host_id for host in self.cluster_map.hosts if host.host_id != self.host_id]

    def _members(self) -> list[NodeId]:
        """Return the ids of this host's nodes."""
        return [each.node_id for each in self.cluster_map.members if each.host_id == self.host_id]

    def _run_coordinator_duties(self, now_ms: int) -> None:
        report = self._durable_voter_report(now_ms) if self._has_peers else None
        self._duties.run_duties(self.cluster_map, report, now_ms=now_ms)

    def _deliver_loopback(self, now_ms: int) -> None:
        """Deliver this host's messages to itself, until they produce no further messages."""
        while own := self._outbox.take_loopback(self.host_id):
            for envelope in own:
                self._handle(self.host_id, envelope.message, now_ms)
            if self._coordinator.is_leader:
                self._run_coordinator_duties(now_ms)

    def _compensate_for_stall(self, now_ms: int) -> None:
        expected_ms, self._expected_wake_ms = self._expected_wake_ms, None
        if expected_ms is not None and now_ms - expected_ms >= STALL_THRESHOLD_MS:
            stall_ms = now_ms - expected_ms
            self._lease_grantor.compensate_for_stall(stall_ms, now_ms=now_ms)
            self._coordinator.compensate_for_stall(stall_ms, now_ms=now_ms)

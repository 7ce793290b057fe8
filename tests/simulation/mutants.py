"""Mutants that each disable one rule of the protocol. The simulator must catch every one of them."""

from collections.abc import Callable, Iterable
from typing import Any

import attrs
from simulation.data_mutants import DATA_MUTANTS
from simulation.exports import Exports
from simulation.failover_scenarios import (
    bus_dies_during_switchover,
    late_acknowledgement,
    old_primary_hangs_when_partition_heals,
    old_primary_hangs_while_its_bus_restarts,
    only_lagging_replica_is_reachable,
    returning_host_misses_cluster_map,
)
from simulation.hosts import SimulatedHost
from simulation.mutant import Mutant
from simulation.processes import SimulatedNode
from simulation.runs import Plan
from simulation.voter_scenarios import (
    coordinator_cannot_receive,
    forgotten_promise,
    missed_version,
    uncommitted_version_is_replaced,
    voter_restarts,
    voter_starts_from_old_state_file,
    voters_change_twice,
)

from pycluster.cluster.consensus import leases, proposer
from pycluster.cluster.consensus.outbox import Outbox
from pycluster.cluster.consensus.stale_state import StaleStateCheck
from pycluster.cluster.controller import candidates, failover
from pycluster.cluster.controller.deposed import DeposedPrimaries
from pycluster.cluster.controller.gossip import Gossip
from pycluster.cluster.controller.in_sync_set import InSyncSetTracker
from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.host import Host
from pycluster.cluster.map import delta
from pycluster.cluster.map.changes import ChangeInSyncSet
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, MemberRecord, ShardRecord
from pycluster.cluster.messages.incarnations import NodeDirective
from pycluster.cluster.messages.peers import LeaseRequest, Promise
from pycluster.cluster.rules import FailoverRules


def _send_promises_at_once(self: Outbox, to: str, message: object) -> None:
    if isinstance(message, Promise):
        self.send(to, message)
    else:
        _original_send_after_save(self, to, message)


def _skip_recovery_commit(self: proposer.Coordinator, *args: Any, **kwargs: Any) -> None:
    _original_handle_promise(self, *args, **kwargs)
    state = self._state
    if isinstance(state, proposer._Leading) and state.proposed is state.cluster_map:
        state.proposed = None
        self._on_commit(state.cluster_map)


def _grant_despite_old_version(
    self: leases.LeaseGrantor, sender: str, message: LeaseRequest, accepted: ClusterMap, **kwargs: Any
) -> None:
    up_to_date = attrs.evolve(message, version=accepted.version)
    _original_handle_request(self, sender, up_to_date, accepted, **kwargs)


def _report_all_leases_expired(self: leases.LeaseGrantor, accepted: ClusterMap, **kwargs: int) -> object:
    fenced = tuple(host.host_id for host in accepted.hosts if host.is_fenced)
    return attrs.evolve(_original_lease_report(self, accepted, **kwargs), lease_expired=fenced)


def _init_without_startup_wait(self: leases.LeaseGrantor, *args: Any, **kwargs: Any) -> None:
    _original_grantor_init(self, *args, **kwargs)
    self._started_ms = -(2**40)


def _shrink_in_sync_set_at_once(
    self: InSyncSetTracker, shard: ShardRecord, *args: Any, **kwargs: Any
) -> object:
    decision = _original_decide(self, shard, *args, **kwargs)
    if not isinstance(decision, NodeDirective) or len(shard.in_sync_set) < kwargs["ack_replicas"]:
        return decision
    incarnations = tuple(
        incarnation
        for incarnation in shard.in_sync_set
        if incarnation.run_id in decision.proposed_in_sync_set
    )
    return ChangeInSyncSet(
        shard_id=shard.shard_id, entry_version=shard.entry_version, in_sync_set=incarnations
    )


def _half_is_enough(self: ClusterMap, hosts: set[str]) -> bool:
    return all(2 * len(hosts.intersection(each)) >= len(each) for each in (self.voters, self.previous_voters))


def _report_exit_without_kill(self: SimulatedHost, incarnation: Incarnation) -> None:
    assert self.core is not None
    self.core.nodes.handle_exited(incarnation, self._final_position(incarnation), unix_ms=0)


def _trust_own_state(self: StaleStateCheck, *_args: object) -> None:
    self.may_vote = True


def _consider_only_the_primary(
    shard: ShardRecord, members: Iterable[MemberRecord], incarnations: IncarnationTable, rules: FailoverRules
) -> candidates.Candidates:
    primary = [each for each in members if each.node_id == shard.primary_id]
    return _original_collect_candidates(attrs.evolve(shard, in_sync_set=()), primary, incarnations, rules)


def _own_accepted_map(self: Host) -> ClusterMap:
    return self._consensus.acceptor.state.accepted


def _matches_node_id_only(self: SimulatedNode, shard: ShardRecord) -> bool:
    return shard.primary_id == self.incarnation.node_id


def _is_paused_briefly(self: SimulatedNode) -> bool:
    return bool(self.pause_version) and self.world.timeline.now - self.paused_at < 300


def _report_caught_up_early(self: Exports, process: SimulatedNode) -> object:
    report = _original_export_report(self, process)
    return None if report is None else attrs.evolve(report, is_caught_up=bool(report.pause_version))


_original_export_report = Exports.report
_original_send_after_save = Outbox.send_after_save
_original_handle_promise = proposer.Coordinator.handle_promise
_original_handle_request = leases.LeaseGrantor.handle_request
_original_lease_report = leases.LeaseGrantor.build_voter_report
_original_grantor_init = leases.LeaseGrantor.__init__
_original_decide = InSyncSetTracker.decide
_original_collect_candidates = candidates.collect_candidates

NEVER: Callable[[object], bool] = lambda _self: False  # noqa: E731
ACKNOWLEDGED = Plan(seed=0, ack_replicas=1, steps=12, pause_ms=4_000)
EVENTUAL = Plan(seed=0, steps=12, pause_ms=4_000)
SHORT_TIMEOUT = attrs.evolve(EVENTUAL, steps=40, pause_ms=700, node_timeout_ms=400)

MUTANTS = (
    Mutant(
        name="voter trusts a restored state file",
        # An older map is committed again.
        patches=((StaleStateCheck, "handle_reply", _trust_own_state),),
        caught_by=voter_starts_from_old_state_file,
    ),
    Mutant(
        name="voter with stale state grants leases to fenced hosts",
        # A replaced primary returns from a partition and accepts writes again.
        patches=(
            (StaleStateCheck, "may_grant_leases", lambda _self, **_kwargs: True),
            (Host, "_latest_map", property(_own_accepted_map)),
        ),
        caught_by=voter_starts_from_old_state_file,
    ),
    Mutant(
        name="restarted voter ignores the leases that it granted before",
        # Two primaries accept writes for the rest of the lease.
        patches=((leases.LeaseGrantor, "__init__", _init_without_startup_wait),),
        caught_by=voter_restarts,
    ),
    Mutant(
        name="replica leaves the in-sync set while only it has acknowledged writes",
        # The only remaining replica is behind, and is promoted.
        patches=((InSyncSetTracker, "decide", _shrink_in_sync_set_at_once),),
        caught_by=only_lagging_replica_is_reachable,
        seed=27,
    ),
    Mutant(
        name="coordinator proposes before the recovered version is committed",
        # Two different maps are committed with the same version number.
        patches=((proposer.Coordinator, "handle_promise", _skip_recovery_commit),),
        caught_by=uncommitted_version_is_replaced,
        seed=45,
    ),
    Mutant(
        name="fenced replica keeps replicating from the old primary",
        # The old primary acknowledges writes that the new primary lacks.
        patches=((SimulatedNode, "is_fenced", property(NEVER)),),
        caught_by=late_acknowledgement,
        seed=9,
    ),
    Mutant(
        name="voter sends a promise before it is durable",
        # The voter restarts and accepts a ballot that it promised to reject.
        patches=(
            (Outbox, "send_after_save", _send_promises_at_once),
            # Otherwise the other hosts remind the voter of most of its lost promises.
            (StaleStateCheck, "handle_reply", _trust_own_state),
            (StaleStateCheck, "_has_enough_replies", lambda *_args: True),
        ),
        caught_by=forgotten_promise,
        seed=2,
    ),
    Mutant(
        name="primary writes without checking the lease",
        # A partitioned primary keeps accepting writes after its replica is promoted.
        patches=((SimulatedHost, "has_valid_lease", True),),
        caught_by=attrs.evolve(EVENTUAL, only=("cut_off_host",)),
    ),
    Mutant(
        name="primaries of an unreachable host are replaced before its lease expires",
        # Two primaries accept writes for the rest of the lease.
        patches=((leases.LeaseGrantor, "build_voter_report", _report_all_leases_expired),),
        caught_by=attrs.evolve(SHORT_TIMEOUT, only=("cut_link", "cut_off_host", "bad_network")),
    ),
    Mutant(
        name="host with an outdated cluster map is granted a lease",
        # The host returns, and its former primaries accept writes again.
        patches=((leases.LeaseGrantor, "handle_request", _grant_despite_old_version),),
        caught_by=returning_host_misses_cluster_map,
    ),
    Mutant(
        name="host renews its lease before a deposed primary has stepped down",
        # A former primary that was hung accepts writes when it resumes.
        patches=((DeposedPrimaries, "has_any", lambda _self, _host: False),),
        caught_by=old_primary_hangs_when_partition_heals,
        seed=1,
    ),
    Mutant(
        name="restarted bus renews the lease before running nodes have reported",
        patches=((DeposedPrimaries, "_any_may_be_stale", lambda _self, _host: False),),
        caught_by=old_primary_hangs_while_its_bus_restarts,
        seed=4,
    ),
    Mutant(
        name="restarted process inherits the primary role of its node",
        # The process accepts writes at the same time as the new primary.
        patches=((SimulatedNode, "is_named_primary", _matches_node_id_only),),
        caught_by=attrs.evolve(EVENTUAL, only=("kill_node",)),
    ),
    Mutant(
        name="restarted primary is promoted from its files despite a live replica",
        patches=((failover, "collect_candidates", _consider_only_the_primary),),
        caught_by=attrs.evolve(EVENTUAL, only=("kill_node",)),
    ),
    Mutant(
        name="failover in acknowledged mode needs only one replica offset",
        # A replica that lacks acknowledged writes is promoted.
        patches=((candidates, "required_report_count", lambda _shard, _rules: 1),),
        caught_by=attrs.evolve(
            ACKNOWLEDGED, nodes=9, pause_ms=2_000, only=("slow_copy", "kill_node", "cut_off_host")
        ),
        seed=6,
    ),
    Mutant(
        name="former primary keeps accepting on the plain port",
        # Its clients read stale data, and their writes are rejected.
        patches=((SimulatedNode, "close_plain_port", lambda _self: None),),
        caught_by=attrs.evolve(EVENTUAL, hosts=1, only=("switch_over",)),
    ),
    Mutant(
        name="half of the voters form a quorum",
        # Each half of a partitioned network commits its own map.
        patches=((ClusterMap, "has_quorum", _half_is_enough),),
        caught_by=attrs.evolve(EVENTUAL, only=("change_voters", "cut_off_host")),
        seed=1,
    ),
    Mutant(
        name="hung process is replaced without being killed",
        # The process resumes later, and two primaries accept writes.
        patches=((SimulatedHost, "kill_hung", _report_exit_without_kill),),
        caught_by=attrs.evolve(EVENTUAL, only=("stop_node",)),
        seed=10,
    ),
    Mutant(
        name="paused primary resumes after a timeout",
        # It accepts writes at the same time as the new primary.
        patches=((SimulatedNode, "is_paused", property(_is_paused_briefly)),),
        caught_by=bus_dies_during_switchover,
    ),
    Mutant(
        name="voters change twice within one lease",
        # The new voters replace a primary that still holds a lease from the old voters.
        patches=((proposer, "GRANT_DURATION_MS", 0),),
        caught_by=voters_change_twice,
    ),
    Mutant(
        name="host that can send but not receive is considered reachable",
        # Its primaries have no lease and are never replaced.
        patches=((leases, "PENDING_ROUNDS_MAX", 10**9),),
        caught_by=coordinator_cannot_receive,
    ),
    Mutant(
        name="migration completes before the target has all keys",
        # The last writes to the slots are lost.
        patches=((Exports, "report", _report_caught_up_early),),
        caught_by=attrs.evolve(EVENTUAL, only=("move_slots",)),
    ),
    Mutant(
        name="writes continue during the migration cutover",
        # The source accepts writes that never reach the target.
        patches=((SimulatedNode, "is_paused_for", lambda _self, _slot: False),),
        caught_by=attrs.evolve(EVENTUAL, only=("move_slots",)),
        seed=5,
    ),
    Mutant(
        name="delta is applied without checking its digest",
        # A host that missed a version follows a map that was never committed.
        patches=((delta, "_digest_matches", lambda *_args: True),),
        caught_by=missed_version,
    ),
    Mutant(
        name="lost gossip updates are never repaired",
        # One lost message leaves two hosts with different views forever.
        patches=((Gossip, "handle_version_vector", lambda *_args: None),),
        caught_by=attrs.evolve(EVENTUAL, only=("kill_node", "cut_off_host")),
    ),
    *DATA_MUTANTS,
)

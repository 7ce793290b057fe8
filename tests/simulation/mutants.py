"""Mutants that each disable one rule of the protocol. The simulator must catch every one of them."""

from collections.abc import Callable, Iterable
from typing import Any

import attrs
from simulation.data_mutants import DATA_MUTANTS
from simulation.exports import Exports
from simulation.hosts import SimulatedHost
from simulation.mutant import Mutant
from simulation.owner_scenarios import (
    late_acknowledgement,
    lease_before_news,
    old_primary_hangs_when_partition_heals,
    old_primary_hangs_while_its_bus_restarts,
    only_lagging_replica_is_reachable,
    pause_outlasts_hand_over,
)
from simulation.processes import Process
from simulation.runs import Plan
from simulation.voter_scenarios import (
    deaf_host,
    forgotten_promise,
    found_version_is_lost,
    missed_version,
    older_host_stays,
    voter_restarts,
    voters_change_twice,
    yesterdays_memory,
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
from pycluster.cluster.messages import peers
from pycluster.cluster.messages.incarnations import NodeDirective
from pycluster.cluster.messages.peers import LeaseRequest, Promise
from pycluster.cluster.rules import FailoverRules


def _send_promises_at_once(self: Outbox, to: str, message: object) -> None:
    if isinstance(message, Promise):
        self.send(to, message)
    else:
        _send_saved(self, to, message)


def _change_at_once(self: proposer.Coordinator, *args: Any, **kwargs: Any) -> None:
    _handle_promise(self, *args, **kwargs)
    state = self._state
    if isinstance(state, proposer._Leading) and state.proposed is state.cluster_map:
        state.proposed = None
        self._on_commit(state.cluster_map)


def _give_to_anybody(
    self: leases.LeaseGrantor, sender: str, message: LeaseRequest, accepted: ClusterMap, **kwargs: Any
) -> None:
    up_to_date = attrs.evolve(message, version=accepted.version)
    _handle_request(self, sender, up_to_date, accepted, **kwargs)


def _report_all_over(self: leases.LeaseGrantor, accepted: ClusterMap, **kwargs: int) -> object:
    out = tuple(host.host_id for host in accepted.hosts if host.is_fenced)
    return attrs.evolve(_report(self, accepted, **kwargs), lease_expired=out)


def _promise_from_the_start(self: leases.LeaseGrantor, *args: Any, **kwargs: Any) -> None:
    _begin_giving(self, *args, **kwargs)
    self._started_ms = -(2**40)


def _leave_at_once(self: InSyncSetTracker, shard: ShardRecord, *args: Any, **kwargs: Any) -> object:
    wanted = _decide(self, shard, *args, **kwargs)
    if not isinstance(wanted, NodeDirective) or len(shard.in_sync_set) < kwargs["ack_replicas"]:
        return wanted
    incarnations = tuple(
        incarnation for incarnation in shard.in_sync_set if incarnation.run_id in wanted.proposed_in_sync_set
    )
    return ChangeInSyncSet(
        shard_id=shard.shard_id, entry_version=shard.entry_version, in_sync_set=incarnations
    )


def _half_is_enough(self: ClusterMap, hosts: set[str]) -> bool:
    return all(2 * len(hosts.intersection(each)) >= len(each) for each in (self.voters, self.previous_voters))


def _call_it_ended(self: SimulatedHost, incarnation: Incarnation) -> None:
    assert self.core is not None
    self.core.nodes.handle_exited(incarnation, unix_ms=0)


def _believe_oneself(self: StaleStateCheck, *_args: object) -> None:
    self.may_vote = True


def _consider_only_the_primary(
    shard: ShardRecord, members: Iterable[MemberRecord], incarnations: IncarnationTable, rules: FailoverRules
) -> candidates.Candidates:
    return _look_at(
        shard, [each for each in members if each.node_id == shard.primary_id], incarnations, rules
    )


def _own_accepted_map(self: Host) -> ClusterMap:
    return self._consensus.acceptor.state.accepted


def _matches_node_id_only(self: Process, shard: ShardRecord) -> bool:
    return shard.primary_id == self.incarnation.node_id


def _has_paused_lately(self: Process) -> bool:
    return bool(self.paused) and self.world.timeline.now - self.paused_at < 300


def _call_it_level(self: Exports, process: Process) -> object:
    report = _report_export(self, process)
    return None if report is None else attrs.evolve(report, is_caught_up=bool(report.pause_version))


_report_export = Exports.report
_send_saved = Outbox.send_after_save
_handle_promise = proposer.Coordinator.handle_promise
_handle_request = leases.LeaseGrantor.handle_request
_report = leases.LeaseGrantor.report
_begin_giving = leases.LeaseGrantor.__init__
_decide = InSyncSetTracker.decide
_look_at = candidates.collect_candidates

NEVER: Callable[[object], bool] = lambda _self: False  # noqa: E731
ACKNOWLEDGED = Plan(seed=0, ack_replicas=1, steps=12, pause_ms=4_000)
EVENTUAL = Plan(seed=0, steps=12, pause_ms=4_000)
QUICK = attrs.evolve(EVENTUAL, steps=40, pause_ms=700, node_timeout_ms=400)

MUTANTS = (
    Mutant(
        name="voter trusts a restored state file",
        patches=((StaleStateCheck, "handle_reply", _believe_oneself),),
        shown_by=yesterdays_memory,
    ),
    Mutant(
        name="voter with stale state grants leases to fenced hosts",
        patches=(
            (StaleStateCheck, "may_grant_leases", lambda _self, **_kwargs: True),
            (Host, "_latest_map", property(_own_accepted_map)),
        ),
        shown_by=yesterdays_memory,
    ),
    Mutant(
        name="restarted voter ignores the leases that it granted before",
        patches=((leases.LeaseGrantor, "__init__", _promise_from_the_start),),
        shown_by=voter_restarts,
    ),
    Mutant(
        name="replica leaves the in-sync set while only it has acknowledged writes",
        patches=((InSyncSetTracker, "decide", _leave_at_once),),
        shown_by=only_lagging_replica_is_reachable,
        seed=27,
    ),
    Mutant(
        name="coordinator proposes before the recovered version is committed",
        patches=((proposer.Coordinator, "handle_promise", _change_at_once),),
        shown_by=found_version_is_lost,
        seed=45,
    ),
    Mutant(
        name="fenced replica keeps replicating from the old primary",
        patches=((Process, "takes_nothing", property(NEVER)),),
        shown_by=late_acknowledgement,
        seed=9,
    ),
    Mutant(
        name="voter sends a promise before it is durable",
        patches=(
            (Outbox, "send_after_save", _send_promises_at_once),
            # Otherwise the other hosts remind the voter of most of its lost promises.
            (StaleStateCheck, "handle_reply", _believe_oneself),
            (StaleStateCheck, "_has_enough_replies", lambda *_args: True),
        ),
        shown_by=forgotten_promise,
        seed=2,
    ),
    Mutant(
        name="primary writes without checking the lease",
        patches=((SimulatedHost, "lease_lasts", True),),
        shown_by=attrs.evolve(EVENTUAL, only=("cut_off_host",)),
    ),
    Mutant(
        name="primaries of an unreachable host are replaced before its lease expires",
        patches=((leases.LeaseGrantor, "report", _report_all_over),),
        shown_by=attrs.evolve(QUICK, only=("cut_link", "cut_off_host", "bad_network")),
    ),
    Mutant(
        name="host with an outdated cluster map is granted a lease",
        patches=((leases.LeaseGrantor, "handle_request", _give_to_anybody),),
        shown_by=lease_before_news,
    ),
    Mutant(
        name="host renews its lease before a deposed primary has stepped down",
        patches=((DeposedPrimaries, "has_any", lambda _self, _host: False),),
        shown_by=old_primary_hangs_when_partition_heals,
        seed=1,
    ),
    Mutant(
        name="restarted bus renews the lease before running nodes have reported",
        patches=((DeposedPrimaries, "_any_may_be_stale", lambda _self, _host: False),),
        shown_by=old_primary_hangs_while_its_bus_restarts,
        seed=4,
    ),
    Mutant(
        name="restarted process inherits the primary role of its node",
        patches=((Process, "is_named", _matches_node_id_only),),
        shown_by=attrs.evolve(EVENTUAL, only=("kill_node",)),
    ),
    Mutant(
        name="restarted primary is promoted from its files despite a live replica",
        patches=((failover, "collect_candidates", _consider_only_the_primary),),
        shown_by=attrs.evolve(EVENTUAL, only=("kill_node",)),
    ),
    Mutant(
        name="failover in acknowledged mode needs only one replica offset",
        patches=((candidates, "reports_needed", lambda _shard, _rules: 1),),
        shown_by=attrs.evolve(
            ACKNOWLEDGED, nodes=9, pause_ms=2_000, only=("slow_copy", "kill_node", "cut_off_host")
        ),
        seed=6,
    ),
    Mutant(
        name="former primary keeps accepting on the plain port",
        patches=((Process, "close_port", lambda _self: None),),
        shown_by=attrs.evolve(EVENTUAL, hosts=1, only=("hand_over",)),
    ),
    Mutant(
        name="half of the voters form a quorum",
        patches=((ClusterMap, "has_quorum", _half_is_enough),),
        shown_by=attrs.evolve(EVENTUAL, only=("change_voters", "cut_off_host")),
        seed=1,
    ),
    Mutant(
        name="hung process is replaced without being killed",
        patches=((SimulatedHost, "end", _call_it_ended),),
        shown_by=attrs.evolve(EVENTUAL, only=("stop_node",)),
        seed=10,
    ),
    Mutant(
        name="paused primary resumes after a timeout",
        patches=((Process, "has_paused", property(_has_paused_lately)),),
        shown_by=pause_outlasts_hand_over,
    ),
    Mutant(
        name="voters change twice within one lease",
        patches=((proposer, "GRANT_MS", 0),),
        shown_by=voters_change_twice,
    ),
    Mutant(
        name="host that can send but not receive is considered reachable",
        patches=((leases, "PENDING_ROUNDS_MAX", 10**9),),
        shown_by=deaf_host,
    ),
    Mutant(
        name="migration completes before the target has all keys",
        patches=((Exports, "report", _call_it_level),),
        shown_by=attrs.evolve(EVENTUAL, only=("move_slots",)),
    ),
    Mutant(
        name="writes continue during the migration cutover",
        patches=((Process, "is_paused_for", lambda _self, _slot: False),),
        shown_by=attrs.evolve(EVENTUAL, only=("move_slots",)),
        seed=5,
    ),
    Mutant(
        name="delta is applied without checking its digest",
        patches=((delta, "_digest_matches", lambda *_args: True),),
        shown_by=missed_version,
    ),
    Mutant(
        name="cluster-wide settings are sent to hosts of an older release",
        patches=((peers, "protocol_version_for", lambda _cluster_map: 1),),
        shown_by=older_host_stays,
    ),
    Mutant(
        name="lost gossip updates are never repaired",
        patches=((Gossip, "handle_version_vector", lambda *_args: None),),
        shown_by=attrs.evolve(EVENTUAL, only=("kill_node", "cut_off_host")),
    ),
    *DATA_MUTANTS,
)

"""Runs the plans of automatic placement on the coordinator.

Everything else takes precedence. No step starts while a node is down, a shard is failing over, or another
switchover, replica move or migration is in progress, nor for a few seconds after that.
"""

from collections.abc import Collection, Iterable
from itertools import chain

import attrs

from pycluster.cluster.consensus.proposer import Proposal
from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.controller.readiness import awaited_backfill, promotion_obstacle, readiness_of
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.placement import Goals, PortReplica
from pycluster.cluster.map.placement_changes import SetGoals, current_goals, fingerprint, is_placement_pending
from pycluster.cluster.placement.execution import Propose, RunningStep, start_step
from pycluster.cluster.placement.goals import choose_goals, choose_port_replicas
from pycluster.cluster.placement.layout import Layout
from pycluster.cluster.placement.messages import PlacementState
from pycluster.cluster.placement.observation import missing_report, observe_layout, shards_on_hold
from pycluster.cluster.placement.port_replicas import PortReplicaRequests, describe_replica
from pycluster.cluster.placement.scheduler import schedule_steps
from pycluster.cluster.placement.steps import StepKey, key_of
from pycluster.cluster.placement.surplus import removable_port_replicas, surplus_port_replicas
from pycluster.cluster.view import ShardId

QUIET_MS = 3_000
"""How long the cluster must be undisturbed before a step starts. Hosts that join within this time share a
plan, which moves less data than one plan for each.
"""
CHECK_INTERVAL_MS = 200
CHECK_DELAY_MS = 30
"""The delay between the end of a step and the next check, in which the nodes report their new state."""
REPLAN_INTERVAL_MS = 10_000
"""How often a plan that has met an obstacle is made again."""
BACKOFF_MIN_MS, BACKOFF_MAX_MS = 1_000, 300_000
"""The delay before a failed step is retried. It doubles with each failure."""
REFUSAL_BACKOFF_MS = 4 * BACKOFF_MIN_MS
"""The delay after the third failure. From then on, the plan tries other steps instead of waiting."""
REMOVAL_TIMEOUT_MS = 60_000
"""How long a plan waits for the removal of a surplus replica. Its supervisor may be down or too old."""
RETRY_WAIT = "the retry of a failed step"


@attrs.frozen
class _Failure:
    shard_id: ShardId
    text: str
    backoff_ms: int
    retry_ms: int

    @property
    def is_refusal(self) -> bool:
        return self.backoff_ms >= REFUSAL_BACKOFF_MS


class PlacementDriver:
    """Makes a plan when the hosts or nodes have changed, and executes its steps.

    Args:
        controller: Executes the steps and holds the hosts' reports.
        propose: Proposes a change of the cluster map.
        ack_replicas: The number of replicas that must acknowledge a write; 0 in eventual mode.
    """

    def __init__(self, controller: Controller, propose: Propose, ack_replicas: int) -> None:
        self._controller = controller
        self._propose = propose
        self._ack_replicas = ack_replicas
        self._cluster_map: ClusterMap | None = None
        self._is_pending = False
        self._fingerprint = b""
        self._running: list[RunningStep] = []
        self._failures: dict[StepKey, _Failure] = {}
        self._port_replicas = PortReplicaRequests()
        self._proposed_goals: Proposal | None = None
        self._incarnations: object = None
        self._quiet_until_ms = self._check_ms = self._replan_ms = 0
        self._removal_deadline_ms: int | None = None
        self._waits_for = self._obstacle = ""

    def reconcile(self, cluster_map: ClusterMap, *, now_ms: int) -> None:
        """Record the steps that have ended, and start further steps if a check is due."""
        if cluster_map is not self._cluster_map:
            self._adopt(cluster_map, now_ms)
        for running in [each for each in self._running if each.outcome is not None]:
            self._record_outcome(running, now_ms)
        if self._is_pending and now_ms >= self._check_ms:
            self._check_ms = now_ms + CHECK_INTERVAL_MS
            self._check(cluster_map, now_ms)

    def next_deadline_ms(self) -> int | None:
        """Return when :meth:`reconcile` must next be called, or None if there is no plan to run."""
        return self._check_ms if self._is_pending else None

    def handle_refusal(self, cluster_map: ClusterMap, replica: PortReplica, reason: str) -> None:
        """Record that a host does not start the replica of a port, so that the plan tries another host."""
        if (goals := current_goals(cluster_map)) is not None and replica in goals.port_replicas:
            self._port_replicas.refuse(replica, reason)

    def state(self, cluster_map: ClusterMap, request_id: int) -> PlacementState:
        """Return the layout and the progress of the plan, as the reply to a request."""
        problems = [self._obstacle, *(each.text for each in self._failures.values())]
        if (goals := current_goals(cluster_map)) is not None:
            problems += self._port_replicas.problems(goals.port_replicas, cluster_map)
        return PlacementState(
            request_id=request_id,
            cluster_map=cluster_map,
            layout=self._layout(cluster_map),
            missing_report=missing_report(cluster_map, self._controller.incarnations),
            running=tuple(str(each.step) for each in self._running),
            waits_for=self._waits_for,
            problems=tuple(dict.fromkeys(filter(None, problems))),
        )

    def _adopt(self, cluster_map: ClusterMap, now_ms: int) -> None:
        self._cluster_map, self._is_pending = cluster_map, is_placement_pending(cluster_map)
        current = fingerprint(cluster_map) if self._is_pending else b""
        if current != self._fingerprint:
            self._fingerprint, self._quiet_until_ms = current, now_ms + QUIET_MS
            for running in self._running:
                running.cancel()
        if not self._is_pending or cluster_map.placement.planned_for != current:
            self._failures, self._waits_for, self._obstacle = {}, "", ""
            self._port_replicas, self._removal_deadline_ms = PortReplicaRequests(), None

    def _record_outcome(self, running: RunningStep, now_ms: int) -> None:
        self._running.remove(running)
        self._check_ms = min(self._check_ms, now_ms + CHECK_DELAY_MS)
        key, shard_id = key_of(running.step), running.step.shard.shard_id
        previous = self._failures.pop(key, None)
        if not running.outcome:
            self._failures = {
                key: each
                for key, each in self._failures.items()
                if each.is_refusal or each.shard_id != shard_id
            }
        elif self._is_pending:
            backoff_ms = BACKOFF_MIN_MS if previous is None else min(2 * previous.backoff_ms, BACKOFF_MAX_MS)
            text = f"the step `{running.step}` failed and will be retried: {running.outcome}"
            self._failures[key] = _Failure(shard_id, text, backoff_ms, now_ms + backoff_ms)

    def _check(self, cluster_map: ClusterMap, now_ms: int) -> None:
        incarnations = self._controller.incarnations
        reports = map(incarnations.get, cluster_map.members_by_id)
        current = {report.incarnation for report in reports if report is not None}
        self._waits_for = self._disturbance(cluster_map)
        if self._waits_for or current != self._incarnations:
            self._incarnations, self._quiet_until_ms = current, now_ms + QUIET_MS
        if now_ms < self._quiet_until_ms or (self._proposed_goals and not self._proposed_goals.is_done):
            return
        layout, goals = self._layout(cluster_map), cluster_map.placement.goals
        if goals is not None and cluster_map.placement.planned_for == self._fingerprint:
            if not self._reassign_port_replicas(layout, goals, now_ms):
                self._advance(cluster_map, layout, goals, now_ms)
        elif not self._running:
            self._commit(choose_goals(layout))

    def _disturbance(self, cluster_map: ClusterMap) -> str:
        """Describe the event that takes precedence over the plan, or return an empty string."""
        if missing := missing_report(cluster_map, self._controller.incarnations):
            return missing
        own = [each.operation for each in self._running]
        if any(all(each is not other for other in own) for each in self._controller.operations()):
            return "a switchover, replica move or migration that is not part of the plan"
        reasons = self._controller.shard_wait_reasons()
        for shard in cluster_map.shards:
            if shard.open_slots:
                return f"the key-by-key migration of slot {shard.open_slots[0].slot}"
            if shard.holds_data and shard.shard_id in reasons:
                return f"the failover of {shard.display_name}, which needs {reasons[shard.shard_id]}"
        return ""

    def _reassign_port_replicas(self, layout: Layout, goals: Goals, now_ms: int) -> bool:
        """Request refused replicas from hosts that have not refused. Return whether the goals change."""
        self._port_replicas.track(goals.port_replicas, now_ms=now_ms)
        if not (refused := {*layout.refused}.intersection(goals.port_replicas)):
            return False
        others = {
            each.plain_port: each for each in choose_port_replicas(layout) if each not in layout.refused
        }
        chosen = tuple(
            others.get(each.plain_port, each) if each in refused else each for each in goals.port_replicas
        )
        if chosen != goals.port_replicas:
            self._commit(attrs.evolve(goals, port_replicas=chosen))
        return chosen != goals.port_replicas

    def _advance(self, cluster_map: ClusterMap, layout: Layout, goals: Goals, now_ms: int) -> None:
        # A port's new replica lowers the other shares of its host's `--cache`. Data that moved there first
        # could exceed those shares, and the host would then have to refuse the replica.
        if starting := [each for each in goals.port_replicas if each not in layout.refused]:
            self._waits_for = describe_replica(starting[0], cluster_map)
            return
        if self._awaits_removal(layout, now_ms):
            return
        on_hold = shards_on_hold(layout, self._controller.incarnations)
        failed = {key: each for key, each in self._failures.items() if now_ms < each.retry_ms}
        on_hold |= {each.shard_id: RETRY_WAIT for each in failed.values() if not each.is_refusal}
        refused = {key for key, each in failed.items() if each.is_refusal}
        # An import that outlives its migration is about to be aborted.
        on_hold |= {shard.shard_id: "a migration to end" for shard in cluster_map.shards if shard.imports}
        schedule = schedule_steps(
            layout, goals, running=[each.step for each in self._running], on_hold=on_hold, refused=refused
        )
        for step in schedule.steps:
            self._running.append(
                start_step(step, self._controller, self._propose, version=cluster_map.version, now_ms=now_ms)
            )
        retried = {key_of(each.step) for each in self._running}
        self._failures = {
            key: each
            for key, each in self._failures.items()
            if key in retried or now_ms < each.retry_ms + BACKOFF_MAX_MS
        }
        self._obstacle = schedule.obstacle
        if schedule.steps or schedule.is_waiting:
            self._waits_for = ""
            if not self._running:
                self._explain_wait(layout, [*on_hold.values(), RETRY_WAIT if failed else ""])
            return
        for replica in goals.port_replicas:
            self._waits_for = describe_replica(replica, cluster_map)
        if not (schedule.obstacle or goals.port_replicas) or now_ms >= self._replan_ms:
            self._replan_ms = now_ms + REPLAN_INTERVAL_MS
            self._replan(layout, goals, refused)

    def _awaits_removal(self, layout: Layout, now_ms: int) -> bool:
        """Whether to wait until a supervisor removes a surplus replica, which raises its host's limits."""
        if not (removable := removable_port_replicas(layout)):
            return False
        self._removal_deadline_ms = self._removal_deadline_ms or now_ms + REMOVAL_TIMEOUT_MS
        if now_ms >= self._removal_deadline_ms:
            return False
        self._waits_for = f"the removal of the surplus replica {removable[0].node.name}"
        return True

    def _explain_wait(self, layout: Layout, holds: Iterable[str]) -> None:
        """Record why no step can start. A stalled backfill is an obstacle."""
        syncing = (node for shard in layout.shards for node in shard.running_nodes if not node.is_synced)
        self._waits_for = next(chain((f"{node.name} to sync" for node in syncing), holds), "")
        report_of = self._controller.incarnations.get
        for shard in layout.shards:
            for node in shard.running_nodes:
                report, primary = report_of(node.node_id), report_of(shard.primary.node_id)
                if backfill := awaited_backfill(report, primary):
                    self._waits_for = f"{node.name}, which {backfill}"
                    if backfill.is_stalled:
                        self._obstacle = f"{node.name} {backfill}"
                elif not node.is_synced and (
                    obstacle := promotion_obstacle(readiness_of(report), readiness_of(primary))
                ):
                    self._waits_for = f"{node.name}, because {obstacle.value}"

    def _replan(self, layout: Layout, previous: Goals, refused: Collection[StepKey]) -> None:
        """Start the next plan after one that is complete or stuck, or record that nothing is left to do."""
        goals = choose_goals(layout)
        schedule = schedule_steps(layout, goals, refused=refused)
        if schedule.steps or schedule.is_waiting or schedule.obstacle or goals.port_replicas:
            if goals != previous:
                self._commit(goals)
        elif list(surplus_port_replicas(layout)) != removable_port_replicas(layout):
            self._explain_wait(layout, ())
        else:
            self._commit(None)

    def _commit(self, goals: Goals | None) -> None:
        self._failures = {}
        self._proposed_goals = self._propose(SetGoals(planned_for=self._fingerprint, goals=goals))

    def _layout(self, cluster_map: ClusterMap) -> Layout:
        layout = observe_layout(cluster_map, self._controller.incarnations, ack_replicas=self._ack_replicas)
        return attrs.evolve(layout, refused=self._port_replicas.refused)

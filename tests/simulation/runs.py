"""Complete simulation runs: start a cluster, inject faults, undo them, and check that the cluster
recovers.
"""

import random
from itertools import cycle

import attrs
from simulation.faults import FaultInjector
from simulation.history_invariants import check_history
from simulation.invariants import InvariantViolationError
from simulation.placement_actions import PlacementActions
from simulation.placement_invariants import convergence_problem
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.controller.failover import BACKOFF_MAX_MS
from pycluster.cluster.controller.node_health import LocalNodeState
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.peers import NodeGossip

FIRST_FAULT_MS = 3_000
HEAL_MS = 2 * NODE_TIMEOUT_MS
"""Time allowed for every shard to be served again after the faults end, in addition to the failover
backoff.
"""

UNANSWERED_WRITES_MAX = 5
FAULTS_SHOWN = 15
PAUSE_MS = 1_500

CONVERGE_MS = 180_000
"""Time allowed for automatic placement to finish after the faults end, including the backoff of its steps."""
CALM_MS_MAX = 12_000
PLACEMENT_PACE = 4.0
PLACEMENT_ZONES = (("",), ("a", "b", "c"), ("a", "b"), ("a", "b", "c"))
"""The zones of a run with automatic placement, chosen by its seed."""
PLACEMENT_FAULTS = (
    *("kill_node", "stop_node", "slow_copy", "end_node", "flap_link", "refuse_writes", "switch_over"),
    *("kill_bus", "stop_host", "crash_host", "slow_disk", "cut_link", "cut_off_host", "bad_network"),
)
"""The default faults with automatic placement, which leaves the membership of the shards to the planner."""


@attrs.frozen(kw_only=True)
class Plan:
    """The parameters that determine a run.

    Attributes:
        steps: The number of faults.
        pause_ms: The mean time between faults.
        kept_faults: The numbers of the faults to inject, or None for all.
        only: The fault kinds to choose from, by their names in `KINDS`. Empty means all.
        is_auto_placement: Whether placement is automatic, with hosts and zones that join, drain and are lost.
        is_replicated: Whether the shards are in replicated mode. They have two replicas from nine nodes on.
        has_aof: Whether the nodes have an AOF instead of snapshots.
    """

    seed: int
    hosts: int = 3
    nodes: int = 6
    ack_replicas: int = 0
    steps: int = 30
    pause_ms: int = PAUSE_MS
    pace: float = 1.0
    node_timeout_ms: int = NODE_TIMEOUT_MS
    kept_faults: tuple[int, ...] | None = None
    only: tuple[str, ...] = ()
    is_auto_placement: bool = False
    is_replicated: bool = False
    has_aof: bool = False

    @property
    def command(self) -> str:
        """The command that replays this plan."""
        options = f"--seed {self.seed} --hosts {self.hosts} --nodes {self.nodes} --steps {self.steps}"
        if self.pause_ms != PAUSE_MS:
            options += f" --pause {self.pause_ms}"
        if self.ack_replicas:
            options += f" --copies {self.ack_replicas}"
        if self.is_replicated:
            options += " --replicated"
        if self.has_aof:
            options += " --aof"
        if self.node_timeout_ms != NODE_TIMEOUT_MS:
            options += f" --node-timeout {self.node_timeout_ms}"
        if self.is_auto_placement:
            options += " --auto-placement"
        if self.only:
            options += f" --only {','.join(self.only)}"
        if self.kept_faults is not None:
            options += f" --keep {','.join(map(str, self.kept_faults))}"
        return f"scripts/tools/simulate {options}"


@attrs.define
class Run:
    """One execution of a plan. `log` lists the faults with their times."""

    plan: Plan
    world: World
    log: list[str] = attrs.field(factory=list)

    def execute(self) -> None:
        """Inject the faults and check recovery; raise `InvariantViolationError` if an invariant is
        violated.
        """
        plan, world = self.plan, self.world
        faults = FaultInjector(world, plan.only or (PLACEMENT_FAULTS if plan.is_auto_placement else ()))
        when = float(FIRST_FAULT_MS)
        try:
            actions = self._start_placement(faults) if plan.is_auto_placement else None
            for number in range(plan.steps):
                # Each fault has its own generator, so that omitting other faults does not change it.
                rng = random.Random(f"{plan.seed}/{number}")
                when += rng.expovariate(1 / plan.pause_ms)
                if plan.kept_faults is None or number in plan.kept_faults:
                    world.run_until(when)
                    now = world.timeline.now
                    if actions is not None:
                        # Faults choose from the current shards. A plan needs calm periods to make progress.
                        world.cluster_map = _coordinator_map(world)
                        when = now + (rng.uniform(0, CALM_MS_MAX) if rng.random() < 0.5 else 0)
                    self.log.append(f"{now:9.0f} ms  {number:3} {faults.inject(rng)}")
            faults.heal_all()
            self.log.append(f"{world.timeline.now:9.0f} ms      faults end")
            if actions is not None:
                check_converged(world, actions)
            check_healed(world)
        except InvariantViolationError as exc:
            exc.add_note("\n".join(self.log[-FAULTS_SHOWN:]))
            exc.add_note(f"{world.timeline.now:9.0f} ms      {exc}\n\nto replay: {plan.command}")
            raise

    def _start_placement(self, faults: FaultInjector) -> PlacementActions:
        """Label the hosts, turn on automatic placement, and add its events to the faults."""
        world, zones = self.world, PLACEMENT_ZONES[self.plan.seed % len(PLACEMENT_ZONES)]
        for host, zone in zip(world.hosts.values(), cycle(zones)):
            host.zone = zone
            host.start()
        replicas = len(world.cluster_map.members) // len(world.cluster_map.shards) - 1
        actions = PlacementActions(world, replicas, zones, faults.heal_all)
        faults.add_kinds([actions.add_host, actions.add_zone, actions.drain_host, actions.lose_host] * 2)
        faults.add_kinds([actions.add_host, actions.drain_zone, actions.lose_zone])
        return actions

    def summary(self) -> str:
        """Return one line of statistics about the run."""
        world = self.world
        seconds, hosts = world.timeline.now / 1_000, len(world.hosts)
        return (
            f"{seconds:.0f} s of virtual time, {world.invariants.primary_changes} primary changes, "
            f"{world.network.messages / hosts / seconds:.1f} messages and "
            f"{world.invariants.bytes_sent / hosts / seconds:.0f} bytes per second per host"
        )


def run_plan(plan: Plan) -> Run:
    """Execute a plan. If an invariant is violated, raise `InvariantViolationError` with the command that
    replays the run.
    """
    # If writes wait for replicas, use at least two if there are enough nodes.
    waits = plan.ack_replicas > 0 or plan.is_replicated
    replicas = max(plan.ack_replicas, 2 if waits and plan.nodes >= 9 else 1)
    shards = max(plan.nodes // (replicas + 1), 1)
    world = World(
        plan.seed,
        hosts=plan.hosts,
        shards=shards,
        replicas=replicas,
        ack_replicas=plan.ack_replicas,
        pace=max(plan.pace, PLACEMENT_PACE) if plan.is_auto_placement else plan.pace,
        node_timeout_ms=plan.node_timeout_ms,
        is_replicated=plan.is_replicated,
        has_aof=plan.has_aof,
    )
    run = Run(plan, world)
    run.execute()
    return run


def shrink(plan: Plan) -> tuple[Plan, InvariantViolationError] | None:
    """Shrink a failing plan by removing faults while it still fails. Return None if the plan does not
    fail.
    """
    found = _violation_of(plan)
    if found is None:
        return None
    kept_faults = list(range(plan.steps) if plan.kept_faults is None else plan.kept_faults)
    size = max(len(kept_faults) // 2, 1)
    while True:
        start = 0
        while start < len(kept_faults):
            fewer = kept_faults[:start] + kept_faults[start + size :]
            shorter = attrs.evolve(plan, kept_faults=tuple(fewer))
            error = _violation_of(shorter)
            if error is None:
                start += size
            else:
                kept_faults, found, plan = fewer, error, shorter
        if size == 1:
            return plan, found
        size //= 2


def check_converged(world: World, actions: PlacementActions) -> None:
    """L3: automatic placement finishes.

    In acknowledged mode, the plan may report that it needs the operator. A shard that cannot acknowledge
    writes cannot receive slots, and if that leaves no way to free a node, a host joins. A shard that has lost
    both its replica and its primary's process takes a forced failover.
    """
    end_ms, may_join = world.timeline.now + CONVERGE_MS, world.ack_replicas > 0
    force_ms = world.timeline.now + HEAL_MS + BACKOFF_MAX_MS
    world.advance(500)
    while problem := convergence_problem(world):
        if world.timeline.now >= end_ms:
            raise InvariantViolationError(f"L3: {problem}")
        if may_join and "join another host" in problem:
            actions.join(world.invariants.newest.hosts[0].zone)
            may_join = False
        if world.ack_replicas and "the failover of" in problem and world.timeline.now > force_ms:
            actions.force_failovers()
        world.advance(500)
    world.cluster_map = world.invariants.newest
    for host in world.hosts.values():
        if host.host_id not in world.cluster_map.hosts_by_id:
            host.destroy()


def _coordinator_map(world: World) -> ClusterMap:
    host = world.coordinator()
    return world.invariants.newest if host is None or host.core is None else host.core.cluster_map


def check_healed(world: World) -> None:
    """L1: every shard is eventually served, and all hosts converge."""
    # If a primary died soon after its promotion, the next failover is delayed by a backoff.
    end_ms = world.timeline.now + HEAL_MS + BACKOFF_MAX_MS
    while problem := _recovery_problem(world):
        if world.timeline.now >= end_ms:
            raise InvariantViolationError(f"L1: {problem}")
        world.advance(250)
    check_history(world)


def _recovery_problem(world: World) -> str:
    """Describe why the cluster has not recovered yet, or return an empty string if it has."""
    for shard in world.cluster_map.shards:
        primary = world.primary(shard.shard_id)
        if primary is not None and primary.accepts_plain_port != bool(shard.plain_port):
            return f"no node accepts clients on plain port {shard.plain_port}"
        if primary is None:
            waits = [
                host.core.shard_wait_reasons
                for host in world.hosts.values()
                if host.core and host.is_coordinator
            ]
            return f"shard {shard.shard_id[-3:]} is not served: {waits}"
        is_waiting = primary.shard is not None and primary.shard.is_replicated
        if is_waiting and len(primary.log) - primary.confirmed_offset > UNANSWERED_WRITES_MAX:
            return f"shard {shard.shard_id[-3:]} does not answer its writes"
    if paused := {
        slot for process in world.live_processes() if process.is_primary for slot in process.paused_slots
    }:
        return f"writes to {len(paused)} slots are paused"
    cores = [host.core for host in world.hosts.values() if host.core]
    if faulty := [
        node_state
        for core in cores
        for node_state in core.node_states.values()
        if _blocks_writes(world, node_state)
    ]:
        return f"{faulty[0].node_id[-3:]} is reported as unable to acknowledge writes"
    versions = {core.cluster_map.version for core in cores}
    if len(versions) > 1:
        return f"hosts have different cluster map versions: {sorted(versions)}"
    views = [build_view(core.cluster_map, core.node_states, version=0) for core in cores]
    different = {node.name for view in views for node in view.nodes if node != views[0].node(node.node_id)}
    return f"hosts disagree about the state of nodes {sorted(different)}" if different else ""


def _blocks_writes(world: World, node_state: LocalNodeState | NodeGossip) -> bool:
    """Whether a primary is reported to block writes although its shard has enough replicas."""
    member, fault = world.members.get(node_state.node_id), node_state.replication_fault
    if member is None or fault is None:
        return False
    return fault.blocks_writes and len(world.processes_of(member.shard_id)) > world.ack_replicas


def _violation_of(plan: Plan) -> InvariantViolationError | None:
    try:
        run_plan(plan)
    except InvariantViolationError as exc:
        return exc
    return None

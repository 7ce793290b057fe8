"""All planned steps by name, with their requirements."""

import os
import signal
from collections.abc import Callable, Mapping

import attrs
from planned import crash_steps, imports, interruptions, node_steps, shard_steps, stops
from planned.interruptions import overlapping, try_restart
from planned.plans import Plan
from planned.states import STATES
from planned.trial import Trial


@attrs.frozen
class Step:
    """An action and its requirements: shards, replicas per shard, slots, AOF and consistency mode."""

    act: Callable[[Trial], None]
    shards: int = 1
    replicas: int = 0
    needs_slots: bool = False
    needs_aof: bool = False
    needs_acknowledged: bool = False
    writes_without_a_replica: bool = False
    """Whether the step waits for writes to succeed while one replica is down."""


STEPS: Mapping[str, Step] = {
    "nothing": Step(lambda _: None),
    "restart-primary": Step(node_steps.restart_primary),
    "restart-replica": Step(node_steps.restart_replica, replicas=1),
    "restart-each": Step(node_steps.restart_each),
    "restart-both": Step(node_steps.restart_both, replicas=1),
    "rolling": Step(node_steps.rolling),
    "up-restarting": Step(node_steps.change_startup_setting),
    "up-live": Step(node_steps.change_runtime_setting),
    "up-bus": Step(node_steps.change_bus_setting),
    "failover": Step(node_steps.fail_over, replicas=1),
    "failover-restart": Step(node_steps.fail_over_and_restart, replicas=1),
    "failover-force": Step(node_steps.force_failover, replicas=1),
    "sigterm-primary": Step(node_steps.terminate(lambda trial: trial.primary)),
    "sigterm-replica": Step(node_steps.terminate(lambda trial: trial.replica), replicas=1),
    "sigterm-both": Step(node_steps.terminate_both, replicas=1),
    "shutdown": Step(node_steps.shut_down()),
    "shutdown-save": Step(node_steps.shut_down("SAVE")),
    "shutdown-nosave": Step(node_steps.shut_down("NOSAVE")),
    "shutdown-now": Step(node_steps.shut_down("NOW")),
    "shutdown-force": Step(node_steps.shut_down("FORCE")),
    "add-rebalance": Step(shard_steps.add_and_rebalance, needs_slots=True),
    "add-replica-restart": Step(shard_steps.add_replica_and_restart, needs_slots=True),
    "remove-primary": Step(shard_steps.remove_primary, needs_slots=True, shards=2),
    "remove-replica": Step(shard_steps.remove_replica, needs_slots=True, replicas=1),
    "move-away": Step(shard_steps.move_slots_out, needs_slots=True, shards=2),
    "move-here": Step(shard_steps.move_slots_in, needs_slots=True, shards=2),
    "move-here-restart": Step(shard_steps.move_slots_in_and_restart, needs_slots=True, shards=2),
    "reshard": Step(shard_steps.reshard, needs_slots=True, shards=2),
    "replicate-other": Step(shard_steps.replicate_another, needs_slots=True, shards=2, replicas=1),
    "kill-primary": Step(crash_steps.kill_primary),
    "kill-who-confirmed": Step(
        crash_steps.kill_acknowledging_nodes,
        writes_without_a_replica=True,
        needs_aof=True,
        needs_acknowledged=True,
    ),
    "move-here-kill": Step(crash_steps.move_and_kill, needs_slots=True, shards=2, replicas=1),
    "power-cut-in-rewrite": Step(
        crash_steps.cut_power_in_rewrite, writes_without_a_replica=True, needs_aof=True
    ),
    "down": Step(stops.down_and_up),
    "sigterm-supervisor": Step(stops.stop_supervisor(signal.SIGTERM)),
    "sigint-supervisor": Step(stops.stop_supervisor(signal.SIGINT)),
    "sigterm-all": Step(stops.terminate_all),
    "power-cut": Step(stops.power_cut),
    "flush-power-cut": Step(stops.flush_and_power_cut),
    "restart-power-cut": Step(stops.then_power_cut(node_steps.restart_primary)),
    "failover-power-cut": Step(stops.then_power_cut(node_steps.fail_over), replicas=1),
    "import": Step(imports.import_from_redis),
    "restart-in-import": Step(overlapping(imports.import_from_redis, try_restart)),
    "down-in-restart": Step(overlapping(try_restart, stops.down_and_up)),
    "down-in-rolling": Step(overlapping(node_steps.rolling, stops.down_and_up)),
    "up-in-restart": Step(overlapping(try_restart, node_steps.change_startup_setting)),
    "bus-dies-in-restart": Step(overlapping(try_restart, interruptions.kill_bus)),
    "supervisor-dies-in-restart": Step(overlapping(try_restart, interruptions.kill_supervisor)),
    "restart-in-rebalance": Step(overlapping(shard_steps.add_and_rebalance, try_restart), needs_slots=True),
    "bus-dies-in-rebalance": Step(
        overlapping(shard_steps.add_and_rebalance, interruptions.kill_bus), needs_slots=True
    ),
    "supervisor-dies-in-rebalance": Step(
        overlapping(shard_steps.add_and_rebalance, interruptions.kill_supervisor), needs_slots=True
    ),
}


def fits(plan: Plan) -> bool:
    """Return whether the plan's cluster meets the requirements of all its states and steps."""
    if any(STATES[event.state].needs_root for event in plan.events) and os.geteuid():
        return False
    steps = [STEPS[event.step] for event in plan.events]
    writing = [STATES[event.state] for event in plan.events if STEPS[event.step].writes_without_a_replica]
    if plan.replicas < plan.ack_replicas + bool(writing) or not all(state.is_writable for state in writing):
        return False
    if not plan.ack_replicas and any(step.needs_acknowledged for step in steps):
        return False
    if plan.is_plain and any(step.needs_slots for step in steps):
        return False
    if not plan.survives_crash and any(step.needs_aof for step in steps):
        return False
    replicas = [STATES[event.state].replicas for event in plan.events] + [step.replicas for step in steps]
    return plan.shards >= max(step.shards for step in steps) and plan.replicas >= max(replicas)

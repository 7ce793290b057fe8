"""All planned steps by name, with their requirements."""

import os
import signal
from collections.abc import Callable, Mapping

import attrs
from planned import deaths, imports, interruptions, node_steps, shard_steps, stops
from planned.interruptions import ask_restart, meanwhile
from planned.plans import Plan
from planned.states import STATES
from planned.trial import Trial


@attrs.frozen
class Step:
    """An action and its requirements: shards, replicas per shard, slots and AOF."""

    act: Callable[[Trial], None]
    shards: int = 1
    replicas: int = 0
    has_slots: bool = False
    has_aof: bool = False


STEPS: Mapping[str, Step] = {
    "nothing": Step(lambda _: None),
    "restart-primary": Step(node_steps.restart_primary),
    "restart-replica": Step(node_steps.restart_replica, replicas=1),
    "restart-each": Step(node_steps.restart_each),
    "restart-both": Step(node_steps.restart_both, replicas=1),
    "rolling": Step(node_steps.rolling),
    "up-restarting": Step(node_steps.change_restarting),
    "up-live": Step(node_steps.change_live),
    "up-bus": Step(node_steps.change_bus),
    "failover": Step(node_steps.fail_over, replicas=1),
    "failover-restart": Step(node_steps.fail_over_and_restart, replicas=1),
    "failover-force": Step(node_steps.force_over, replicas=1),
    "sigterm-primary": Step(node_steps.terminate(lambda trial: trial.primary)),
    "sigterm-replica": Step(node_steps.terminate(lambda trial: trial.replica), replicas=1),
    "sigterm-both": Step(node_steps.terminate_both, replicas=1),
    "shutdown": Step(node_steps.shut_down()),
    "shutdown-save": Step(node_steps.shut_down("SAVE")),
    "shutdown-nosave": Step(node_steps.shut_down("NOSAVE")),
    "shutdown-now": Step(node_steps.shut_down("NOW")),
    "shutdown-force": Step(node_steps.shut_down("FORCE")),
    "add-rebalance": Step(shard_steps.add_and_rebalance, has_slots=True),
    "add-replica-restart": Step(shard_steps.add_replica_and_restart, has_slots=True),
    "remove-primary": Step(shard_steps.remove_primary, has_slots=True, shards=2),
    "remove-replica": Step(shard_steps.remove_replica, has_slots=True, replicas=1),
    "move-away": Step(shard_steps.move_away, has_slots=True, shards=2),
    "move-here": Step(shard_steps.move_here, has_slots=True, shards=2),
    "move-here-restart": Step(shard_steps.move_here_and_restart, has_slots=True, shards=2),
    "reshard": Step(shard_steps.reshard, has_slots=True, shards=2),
    "replicate-other": Step(shard_steps.replicate_another, has_slots=True, shards=2, replicas=1),
    "kill-primary": Step(deaths.kill_primary),
    "kill-who-confirmed": Step(deaths.kill_who_confirmed, replicas=2),
    "move-here-kill": Step(deaths.move_and_kill, has_slots=True, shards=2, replicas=1),
    "power-cut-in-rewrite": Step(deaths.cut_power_in_rewrite, replicas=1, has_aof=True),
    "down": Step(stops.down_and_up),
    "sigterm-supervisor": Step(stops.end_supervisor(signal.SIGTERM)),
    "sigint-supervisor": Step(stops.end_supervisor(signal.SIGINT)),
    "sigterm-all": Step(stops.terminate_all),
    "power-cut": Step(stops.power_cut),
    "flush-power-cut": Step(stops.flush_and_power_cut),
    "restart-power-cut": Step(stops.then_power_cut(node_steps.restart_primary)),
    "failover-power-cut": Step(stops.then_power_cut(node_steps.fail_over), replicas=1),
    "import": Step(imports.copy_a_server),
    "restart-in-import": Step(meanwhile(imports.copy_a_server, ask_restart)),
    "down-in-restart": Step(meanwhile(ask_restart, stops.down_and_up)),
    "down-in-rolling": Step(meanwhile(node_steps.rolling, stops.down_and_up)),
    "up-in-restart": Step(meanwhile(ask_restart, node_steps.change_restarting)),
    "bus-dies-in-restart": Step(meanwhile(ask_restart, interruptions.bus_dies)),
    "supervisor-dies-in-restart": Step(meanwhile(ask_restart, interruptions.supervisor_dies)),
    "restart-in-rebalance": Step(meanwhile(shard_steps.add_and_rebalance, ask_restart), has_slots=True),
    "bus-dies-in-rebalance": Step(
        meanwhile(shard_steps.add_and_rebalance, interruptions.bus_dies), has_slots=True
    ),
    "supervisor-dies-in-rebalance": Step(
        meanwhile(shard_steps.add_and_rebalance, interruptions.supervisor_dies), has_slots=True
    ),
}


def fits(plan: Plan) -> bool:
    """Return whether the plan's cluster meets the requirements of all its states and steps."""
    if any(STATES[event.state].takes_root for event in plan.events) and os.geteuid():
        return False
    steps = [STEPS[event.step] for event in plan.events]
    if plan.is_plain and any(step.has_slots for step in steps):
        return False
    if not plan.keeps_over_a_crash and any(step.has_aof for step in steps):
        return False
    replicas = [STATES[event.state].replicas for event in plan.events] + [step.replicas for step in steps]
    return plan.shards >= max(step.shards for step in steps) and plan.replicas >= max(replicas)

"""Random crashes during operations, in a cluster with the default settings.

Each round starts an operation and injects up to three faults, so the later faults hit the recovery from the
first. The only repair is `up` on a host without a supervisor, as by a service manager.
"""

import subprocess
import time
from collections.abc import Sequence
from contextlib import nullcontext

from pycluster.chaos.hosts import Host, kill, power_cut
from pycluster.chaos.matrix.events.base import Stage
from pycluster.chaos.matrix.events.defaults import age_writes, crashing
from pycluster.chaos.matrix.events.network import PARTITION_S, host_cluster
from pycluster.chaos.matrix.processes import PROCESSES, recovery_problems, replica_ids
from pycluster.chaos.planned_steps import send
from pycluster.chaos.signals import stop_processes
from pycluster.chaos.timeline import RECOVERY_TIMEOUT_S, RecoveryTimeoutError, wait_for_health
from pycluster.cluster.slots import SLOT_COUNT

MIGRATED_SLOTS_COUNT = 1_000
FAULTS_MAX = 3
FAULT_INTERVAL_S_MAX = 4.0
OPERATIONS_S = {"rewrite": 0.3, "migration": 2.0, "resync": 2.0, "rolling": 8.0, "down": 2.0}
"""For each operation, the longest time from its start to the first fault."""
_INTERRUPTS_REPLICATION = ("resync", "rolling", "down")


def crash_during_operations(stage: Stage, *, cuts_power: bool) -> None:
    """Run one round for each operation, in random order. Hosts are killed, or lose power if `cuts_power`."""
    hosts, rng = host_cluster(stage).hosts, stage.rng
    for operation in rng.sample([*OPERATIONS_S], len(OPERATIONS_S)):
        age_writes(stage)
        commands = _start_operation(stage, operation)
        time.sleep(rng.uniform(0, OPERATIONS_S[operation]))
        for index in range(rng.randint(1, FAULTS_MAX)):
            time.sleep(index and rng.uniform(0, FAULT_INTERVAL_S_MAX))
            is_replicated = len(hosts) > 1 and not index and operation not in _INTERRUPTS_REPLICATION
            _inject_fault(stage, cuts_power=cuts_power, is_replicated=is_replicated)
            _repair(hosts, commands)
        _recover(stage, commands)


def _start_operation(stage: Stage, operation: str) -> dict[Host, subprocess.Popen[str]]:
    """Return the running command of the operation, if it has one, by its host. It may fail."""
    topology, rng = stage.deployment.topology, stage.rng
    host = rng.choice(host_cluster(stage).hosts)
    match operation:
        case "rewrite":
            for node_id in topology.cluster_map.members_by_id:
                send(topology, node_id, "BGREWRITEAOF")
            return {}
        case "migration":
            first = rng.randrange(SLOT_COUNT - MIGRATED_SLOTS_COUNT)
            target = rng.choice([shard for shard in topology.cluster_map.shards if shard.slots]).primary_id
            args = ["move-slots", f"{first}-{first + MIGRATED_SLOTS_COUNT}", "--to", target, "--yes"]
        case "resync":
            replica = topology.cluster_map.members_by_id[rng.choice(replica_ids(stage.deployment))]
            host = next(each for each in host_cluster(stage).hosts if each.host_id == replica.host_id)
            args = ["restart", "--resync", replica.node_id]
        case _:
            args = ["restart", "--rolling"] if operation == "rolling" else ["down"]
    return {host: host.start_command(*args)}


def _inject_fault(stage: Stage, *, cuts_power: bool, is_replicated: bool) -> None:
    """Crash some processes, one host or all hosts, or cut off one host.

    If every shard `is_replicated` on another host, the loss of one host may undo no write of the workloads.
    """
    cluster, rng = host_cluster(stage), stage.rng
    host = rng.choice(cluster.hosts)
    fault = rng.choice(["processes", "host", *(("all", "partition") if len(cluster.hosts) > 1 else ())])
    victims = cluster.hosts if fault == "all" else [host]
    is_total = fault in ("host", "all") and victims == cluster.hosts
    is_lossless = is_replicated and fault in ("host", "partition")
    # A power cut also discards what the processes of an earlier fault had not synced.
    with nullcontext() if is_lossless else crashing(stage, is_total=is_total, cuts_power=cuts_power):
        if fault == "processes":
            running = [each for find in PROCESSES.values() for each in find(stage.deployment) if each]
            stop_processes(*rng.sample(running, min(len(running), rng.choice((1, 1, 2, 3, 6)))))
        elif fault == "partition":
            others = [each.machine for each in cluster.hosts if each is not host]
            with cluster.lan.partition([host.machine], others):
                time.sleep(rng.uniform(0, 1.5 * PARTITION_S))
        else:
            (power_cut if cuts_power else kill)(*victims)


def _recover(stage: Stage, commands: dict[Host, subprocess.Popen[str]]) -> None:
    def problems() -> str:
        _repair(host_cluster(stage).hosts, commands)
        return "a command has not finished" if commands else recovery_problems(stage.deployment)

    wait_for_health(problems, RECOVERY_TIMEOUT_S, RecoveryTimeoutError)


def _repair(hosts: Sequence[Host], commands: dict[Host, subprocess.Popen[str]]) -> None:
    """Remove the finished `commands`, and start each host that runs neither a command nor a supervisor."""
    for host in hosts:
        if host in commands and commands[host].poll() is not None:
            commands.pop(host).communicate()
        if host not in commands and not host.has_supervisor:
            host.begin_start()

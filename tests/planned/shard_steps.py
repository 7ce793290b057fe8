"""Planned steps that move slots or replicas from shard to shard."""

import subprocess

from planned.node_steps import restart
from planned.trial import Node, Trial

RESHARD_SLOTS = "300"


def add_and_rebalance(trial: Trial) -> None:
    """Add a shard and rebalance the slots."""
    if trial.command("add-node"):
        trial.command("rebalance")


def add_replica_and_restart(trial: Trial) -> None:
    """Add a replica and immediately restart the primary."""
    primary = trial.primary
    trial.command("add-node", "--replica-of", str(primary.port))
    restart(trial, primary)


def remove_primary(trial: Trial) -> None:
    """Remove the primary, which migrates its slots to the other shard."""
    trial.command("remove-node", str(trial.primary.port))


def remove_replica(trial: Trial) -> None:
    """Remove the replica, even if it is the only one."""
    trial.command("remove-node", str(trial.replica.port), "--force")


def move_slots_out(trial: Trial) -> None:
    """Move slots from the degraded shard to the other shard."""
    trial.command("move-slots", some_slots(trial.primary), "--to", str(trial.other_primary.port))


def move_slots_in(trial: Trial) -> None:
    """Move slots from the other shard to the degraded shard."""
    trial.command("move-slots", some_slots(trial.other_primary), "--to", str(trial.primary.port))


def move_slots_in_and_restart(trial: Trial) -> None:
    """Move slots to the degraded shard and immediately restart its primary."""
    move_slots_in(trial)
    restart(trial, trial.primary)


def reshard(trial: Trial) -> None:
    """Reshard with redis-cli, which migrates key by key."""
    endpoints = ("--cluster-from", trial.primary.node_id, "--cluster-to", trial.other_primary.node_id)
    args = (
        "reshard",
        f"127.0.0.1:{trial.port}",
        *endpoints,
        "--cluster-slots",
        RESHARD_SLOTS,
        "--cluster-yes",
    )
    result = subprocess.run(["redis-cli", "--cluster", *args], capture_output=True, text=True, check=False)
    trial.log.append(f"redis-cli reshard [{result.returncode}]: {result.stdout[-300:]}{result.stderr}")


def replicate_another(trial: Trial) -> None:
    """Move the only replica to the other shard and immediately restart its former primary."""
    primary = trial.primary
    trial.redis(trial.replica, "CLUSTER", "REPLICATE", trial.other_primary.node_id)
    restart(trial, primary)


def some_slots(node: Node) -> str:
    """Return half of a node's first slot range, in CLI syntax."""
    first, last = node.slots[0]
    return f"{first}-{(first + last) // 2}"

"""Steps that kill nodes at the worst moment, so that only already replicated data survives."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor, wait

from planned.shard_steps import some_slots
from planned.stops import cut_power
from planned.trial import Trial
from support.waiting import wait_until

REPLICA_PAUSE_S = 10
WAIT_MS = 1_000
SYNC_DELAY_S = 60
QUIET_S = 3
BACKLOG_BYTES = 100_000
SLOW_SAVE_US = 10_000


def kill_primary(trial: Trial) -> None:
    """Kill the primary as the OOM killer would. Writes that `WAIT` reports as replicated must survive."""
    with trial.writer.paused():
        primary = trial.primary
        trial.accepts_loss = trial.redis(primary, "WAIT", 1, WAIT_MS) == 0
        trial.send_signal(primary, signal.SIGKILL)


def kill_acknowledging_nodes(trial: Trial) -> None:
    """While one replica lags, kill the primary and the other replica. Both restart from their files."""
    primary = trial.primary
    other, lagging = trial.replicas(2)
    trial.make_replica_lag(lagging)
    trial.writer.wait_until_writable()
    for node in (primary, other):
        trial.send_signal(node, signal.SIGKILL)
    trial.send_signal(lagging, signal.SIGCONT)


def move_and_kill(trial: Trial) -> None:
    """Move slots to a primary whose replica lags, and kill that primary as soon as it owns them."""
    target, replica, slots = trial.primary, trial.replica, some_slots(trial.other_primary)
    trial.make_replica_lag(replica)
    with ThreadPoolExecutor(max_workers=1) as threads:
        moving = threads.submit(trial.command, "move-slots", slots, "--to", str(target.port))
        # The migration may wait for the replica.
        is_done = bool(wait([moving], REPLICA_PAUSE_S).done)
        if not is_done:
            trial.send_signal(replica, signal.SIGCONT)
            moving.result()
        trial.send_signal(target, signal.SIGKILL)
        if is_done:
            trial.send_signal(replica, signal.SIGCONT)


def cut_power_in_rewrite(trial: Trial) -> None:
    """Cut the power while a replica is writing its new AOF base after a full sync.

    The primary has been idle for a while, so its files are older than the replica's but contain more data.
    """
    # The primary must accept writes while this replica is down.
    primary, replica = trial.primary, trial.replicas(1 + trial.plan.ack_replicas)[0]
    trial.redis(primary, "CONFIG", "SET", "repl-backlog-size", BACKLOG_BYTES)
    trial.redis(primary, "CONFIG", "SET", "repl-diskless-sync-delay", SYNC_DELAY_S)
    trial.redis(primary, "CONFIG", "SET", "repl-ping-replica-period", SYNC_DELAY_S)
    # Overrun the backlog before the replica can restart, or it would do a partial resync.
    trial.send_signal(replica, signal.SIGSTOP)
    for _ in range(2):
        trial.redis(primary, "SET", trial.key_for(primary), bytes(BACKLOG_BYTES))
    trial.send_signal(replica, signal.SIGKILL)
    trial.writer.wait_until_writable()
    with trial.writer.paused():
        wait_until(lambda: trial.is_sync_requested(primary), "the replica's request for a full sync")
        trial.redis(replica, "CONFIG", "SET", "rdb-key-save-delay", SLOW_SAVE_US)
        time.sleep(QUIET_S)  # skews the files' mtimes by this much
        trial.redis(primary, "CONFIG", "SET", "repl-diskless-sync-delay", 0)
        wait_until(
            lambda: trial.info(replica).get("aof_rewrite_in_progress") == 1, "the AOF rewrite to start"
        )
        cut_power(trial)

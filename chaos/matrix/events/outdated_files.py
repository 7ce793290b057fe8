"""Restarts from files whose keys have expired, although the shard has renewed them since."""

import time
from collections.abc import Callable
from functools import partial

from pycluster.chaos import planned_steps
from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.events.processes import beside_suspended, crash
from pycluster.chaos.matrix.load import PROGRESS_TIMEOUT_S, RETRY_INTERVAL_S
from pycluster.chaos.matrix.processes import replica_ids
from pycluster.chaos.replicas.expiring_writes import SHORT_TTL_MS_MAX
from pycluster.runtime.polling import poll, retry_on


def after_snapshot(stage: Stage, *, act: Callable[[Stage], None]) -> None:
    """Save a snapshot on every node, and cause another event once the snapshot's short TTLs have passed."""
    topology = stage.deployment.topology

    def save(node_id: str) -> None:
        if (reply := planned_steps.send(topology, node_id, "SAVE")) != "OK":
            raise NotCarriedOutError(f"SAVE failed at {topology.node_name(node_id)}: {reply}")

    for node_id in topology.cluster_map.members_by_id:
        retry_on((NotCarriedOutError,), partial(save, node_id), PROGRESS_TIMEOUT_S, RETRY_INTERVAL_S)
    _wait_for_short_ttls()
    act(stage)


def after_aof_rewrite(stage: Stage, *, act: Callable[[Stage], None]) -> None:
    """Rewrite the AOF of one replica per shard, so that its base has short TTLs, and cause another event."""
    topology = stage.deployment.topology
    senders = [partial(planned_steps.send, topology, each) for each in replica_ids(stage.deployment)]
    for send in senders:
        if isinstance(reply := send("BGREWRITEAOF"), Exception) and "in progress" not in str(reply):
            raise NotCarriedOutError(f"BGREWRITEAOF failed: {reply}")
    for _ in poll(PROGRESS_TIMEOUT_S):
        if all("aof_rewrite_in_progress:0" in str(send("INFO", "persistence")) for send in senders):
            act(stage)
            return
    raise NotCarriedOutError(f"an AOF rewrite did not finish within {PROGRESS_TIMEOUT_S:.0f} s")


def crash_stalled_replica(stage: Stage) -> None:
    """Suspend a replica of each shard until the short TTLs in its files have passed, and then kill it.

    The primaries are suspended while the replicas restart, so these hold their loaded data without a link.
    """

    def restart_replicas(stage: Stage) -> None:
        crash(stage, kinds=["replica"])
        _wait_for_short_ttls()

    def stall_replicas(stage: Stage) -> None:
        _wait_for_short_ttls()
        beside_suspended(stage, kind="primary", act=restart_replicas)

    beside_suspended(stage, kind="replica", act=stall_replicas)


def _wait_for_short_ttls() -> None:
    time.sleep(SHORT_TTL_MS_MAX / 1_000)

"""Restarts a host's nodes one at a time while clients stay served."""

import time
from collections.abc import Callable, Collection, Iterable, Iterator

from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.report.redundancy import (
    ClusterState,
    movable_primaries,
    unready_components,
)
from pycluster.supervisor.monitoring.report.report import NodeReport
from pycluster.supervisor.wording import join_truncated

HEALTHY_TIMEOUT_S = 600.0
"""How long replicas may take to resync after a restart. Large datasets take minutes."""
NOTIFY_AFTER_S = 5.0
"""After this long, report what is still being waited for."""
POLL_INTERVAL_S = 0.1


def restart_one_by_one(
    get_state: Callable[[], ClusterState],
    restart: Callable[[NodeReport], object],
    notify: Callable[[str], None],
) -> Iterator[NodeReport]:
    """Restart every node of this host, replicas first, so that each primary has a replica to switch over to.

    A restarted replica can be promoted meanwhile, as by automatic placement. If its shard has an in-sync
    replica on another host, the node restarts once more, so that the primary leaves this host.

    Args:
        get_state: Returns the current state of the cluster.
        restart: Restarts a node and waits until it serves.
        notify: Receives messages about what is being waited for.

    Yields:
        Each node, once it has restarted and the cluster is healthy again.

    Raises:
        SupervisorError: the cluster does not become healthy in time.
    """
    report = wait_until_healthy(get_state, notify).report
    remaining = {node.node_id: node for node in report.nodes}
    restarted: set[str] = set()
    replicas: set[str] = set()
    while remaining:
        node = remaining.pop(next_to_restart(remaining, report.nodes))
        restart(node)
        state = wait_until_healthy(get_state, notify)
        report = state.report
        # A node that remains the primary through its restart cannot switch over.
        if node.node_id not in restarted and node.node_id not in movable_primaries(state):
            replicas.add(node.node_id)
        restarted.add(node.node_id)
        promoted = replicas & movable_primaries(state)
        replicas -= promoted
        remaining |= {each.node_id: each for each in report.nodes if each.node_id in promoted}
        yield node


def next_to_restart(remaining: Collection[str], nodes: Iterable[NodeReport]) -> str:
    """Choose one of the `remaining` node ids, preferably a replica's.

    `nodes` must be a current report, because each switchover changes the roles.
    """
    replicas = (node.node_id for node in nodes if node.role == "replica" and node.node_id in remaining)
    return next(replicas, next(iter(remaining)))


def wait_until_healthy(get_state: Callable[[], ClusterState], notify: Callable[[str], None]) -> ClusterState:
    """Wait until all nodes on all hosts are serving and all replicas are in sync.

    Raises:
        SupervisorError: the cluster is still unhealthy after `HEALTHY_TIMEOUT_S`. The message lists what is
            missing.
    """
    started_s, last_message = time.monotonic(), ""
    while names := unready_components(state := get_state()):
        waited_s = time.monotonic() - started_s
        if waited_s >= HEALTHY_TIMEOUT_S:
            raise SupervisorError(
                f"timed out after {HEALTHY_TIMEOUT_S:.0f} s waiting for {join_truncated(names)}; "
                "`status` shows why"
            )
        if waited_s >= NOTIFY_AFTER_S and last_message != (
            last_message := f"waiting for {join_truncated(names)}"
        ):
            notify(last_message)
        time.sleep(POLL_INTERVAL_S)
    return state

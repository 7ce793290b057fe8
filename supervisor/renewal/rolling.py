"""Restarts a host's nodes one at a time while clients stay served."""

import time
from collections.abc import Callable, Iterator

from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.report.report import NodeReport
from pycluster.supervisor.report.wholeness import Look, missing
from pycluster.supervisor.wording import few

WHOLE_TIMEOUT_S = 600.0
"""How long replicas may take to resync after a restart. Large datasets take minutes."""
PATIENCE_S = 5.0
"""After this long, report what is still being waited for."""
LOOK_S = 0.1


def restart_one_by_one(
    look: Callable[[], Look], restart: Callable[[NodeReport], None], say: Callable[[str], None]
) -> Iterator[NodeReport]:
    """Restart every node of this host, replicas first, so that each primary has a replica to switch over to.

    Args:
        look: Returns the current state of the cluster.
        restart: Restarts a node and waits until it serves.
        say: Receives messages about what is being waited for.

    Yields:
        Each node, once it has restarted and the cluster is healthy again.

    Raises:
        SupervisorError: the cluster does not become healthy in time.
    """
    report = wait_until_whole(look, say).report
    left = [node.node_id for node in report.nodes]
    while left:
        # A switchover may have changed the roles since the last check.
        nodes = [node for node in report.nodes if node.node_id in left]
        node = min(nodes, key=lambda each: each.role != "replica")
        restart(node)
        left.remove(node.node_id)
        report = wait_until_whole(look, say).report
        yield node


def wait_until_whole(look: Callable[[], Look], say: Callable[[str], None]) -> Look:
    """Wait until all nodes on all hosts are serving and all replicas are in sync.

    Raises:
        SupervisorError: the cluster is still unhealthy after `WHOLE_TIMEOUT_S`. The message lists what is
            missing.
    """
    began_s, said = time.monotonic(), ""
    while names := missing(seen := look()):
        waited_s = time.monotonic() - began_s
        if waited_s >= WHOLE_TIMEOUT_S:
            raise SupervisorError(f"timed out after {WHOLE_TIMEOUT_S:.0f} s waiting for {few(names)}")
        if waited_s >= PATIENCE_S and said != (said := f"waiting for {few(names)}"):
            say(said)
        time.sleep(LOOK_S)
    return seen

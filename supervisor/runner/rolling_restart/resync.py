"""Replaces the data of a replica that may differ from its primary's, for `restart --resync`."""

import time
from collections.abc import Callable

from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.monitoring.connections.exchange import Command
from pycluster.supervisor.monitoring.connections.probe import Target, execute

REPLY_TIMEOUT_S = 30.0
RECONNECT_TIMEOUT_S = 30.0
SYNC_TIMEOUT_S = 3_600.0
POLL_INTERVAL_S = 0.05


def resync_replica(config: ClusterConfig, plan: NodePlan) -> None:
    """Replace a local replica's data by a full sync, and wait for its end. Raises `SupervisorError`."""
    node = _Node(config, plan)
    if node.info("role") == "master":
        raise InputError(f"{plan.name} is a primary; --resync needs the port of a replica")
    node.send(("REPLCONF", "pycluster-resync", "yes"))

    def is_synced() -> bool:
        if node.info("role") == "master":
            raise SupervisorError(f"{plan.name} became the primary during its full sync; see `history`")
        return node.info("master_link_status") == "up"

    node.wait_until(
        lambda: node.info("master_sync_in_progress") == "1" or is_synced(),
        "a connection to its primary",
        RECONNECT_TIMEOUT_S,
    )
    node.wait_until(is_synced, "its full sync", SYNC_TIMEOUT_S)


class _Node:
    """Blocking requests to a local node. Each raises `SupervisorError` if it fails."""

    def __init__(self, config: ClusterConfig, plan: NodePlan) -> None:
        self.name = plan.name
        self._target = Target.for_local_node(config, plan)

    def send(self, command: Command) -> object:
        """Send a command on a new connection, and return its reply."""
        try:
            (reply,) = execute(self._target, [command], timeout_s=REPLY_TIMEOUT_S)
        except OSError as exc:
            raise SupervisorError(f"cannot reach {self.name} for a resync: {exc}") from exc
        if isinstance(reply, Exception):
            raise SupervisorError(f"{self.name} refused a command that the resync needs: {reply}")
        return reply

    def info(self, name: str) -> str:
        """Return a field of `INFO replication`, or an empty string."""
        lines = str(self.send(("INFO", "replication"))).splitlines()
        return next((line.partition(":")[2] for line in lines if line.startswith(f"{name}:")), "")

    def wait_until(self, condition: Callable[[], bool], awaited: str, timeout_s: float) -> None:
        """Poll until `condition` is true. `awaited` describes it in the error."""
        deadline_s = time.monotonic() + timeout_s
        while not condition():
            if time.monotonic() >= deadline_s:
                raise SupervisorError(
                    f"{self.name} is still waiting for {awaited} after {timeout_s:.0f} s; `status` shows why"
                )
            time.sleep(POLL_INTERVAL_S)

"""Single-host faults: killed and paused processes, restarts and switchovers."""

import random
import signal
import time
from collections.abc import Callable, Mapping
from contextlib import suppress

from pycluster.chaos.local_host import describe_unhealthy
from pycluster.chaos.timeline import Event, FaultInjector
from pycluster.client import Cluster, ClusterError
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.report.report import ClusterReport, NodeReport


class ProcessFaults(FaultInjector):
    """Injects faults into a running cluster.

    Args:
        directory: The cluster's directory.
        connect: Creates a client.
        seed: Determines which node each fault hits.
        on_event: Called with each event.
    """

    def __init__(
        self,
        directory: ClusterDirectory,
        connect: Callable[[], Cluster[str]],
        seed: int,
        on_event: Callable[[Event], None],
    ) -> None:
        self._directory = directory
        self._connect = connect
        self._rng = random.Random(seed)
        super().__init__(on_event)

    def inject(self, name: str) -> None:
        """Inject the named fault and record it."""
        begin = time.monotonic()
        self.record(FAULTS[name](self), at=begin)

    def kill_primary(self) -> str:
        """Kill a primary with SIGKILL, as the OOM killer would."""
        return self._signal(self._choose_node("primary"), signal.SIGKILL, "killed the primary")

    def kill_replica(self) -> str:
        """Kill a replica."""
        return self._signal(self._choose_node("replica"), signal.SIGKILL, "killed the replica")

    def pause_primary(self) -> str:
        """Pause a primary with SIGSTOP, simulating a debugger or heavy swapping: alive but unresponsive."""
        return self._signal(self._choose_node("primary"), signal.SIGSTOP, "paused the primary")

    def kill_bus(self) -> str:
        """Kill the bus. The nodes keep serving without it."""
        bus = adoption.running_bus(self._directory)
        if bus is None:
            return "there is no bus to kill"
        bus.send_signal(signal.SIGKILL)
        return "killed the bus"

    def kill_bus_and_primary(self) -> str:
        """Kill the bus and then a primary, so that the primary's exit goes unobserved."""
        return f"{self.kill_bus()}; {self.kill_primary()}"

    def restart_node(self) -> str:
        """Gracefully restart a random node."""
        node = self._rng.choice(self.cluster_report().nodes)
        with suppress(SupervisorError):
            control.request(self._directory.control_socket, {"t": "Restart", "node": node.node_id})
        return f"restarted {node.name}"

    def switch_over(self) -> str:
        """Request a switchover to a random replica."""
        node = self._choose_node("replica")
        if node is None:
            return "there is no replica to promote"
        with self._connect() as cluster:
            try:
                cluster.execute("CLUSTER", "FAILOVER", node=(node.host, node.port))
            except ClusterError as exc:
                return f"switchover to {node.name} failed: {exc}"
        return f"switched over to {node.name}"

    def _choose_node(self, role: str) -> NodeReport | None:
        nodes = [node for node in self.cluster_report().nodes if node.role == role and node.pid is not None]
        return self._rng.choice(nodes) if nodes else None

    def _signal(self, node: NodeReport | None, signum: signal.Signals, description: str) -> str:
        process = ProcessIdentity.from_pid(node.pid) if node is not None and node.pid is not None else None
        if node is None or process is None or not process.send_signal(signum):
            return f"{description}: skipped, no such node is running"
        return f"{description} {node.name}"

    def cluster_report(self) -> ClusterReport:
        """Return the current state of the cluster."""
        return control.request_report(self._directory.control_socket)

    def health_problems(self) -> str:
        """Describe why the cluster is not healthy, or return an empty string if it is."""
        try:
            nodes = self.cluster_report().nodes
        except SupervisorError as exc:
            return str(exc)
        slots = sum(node.slot_count for node in nodes)
        return describe_unhealthy(nodes, lambda node: node.name) or (
            "" if slots == 16_384 else f"only {slots} slots are assigned"
        )


FAULTS: Mapping[str, Callable[[ProcessFaults], str]] = {
    "kill-primary": ProcessFaults.kill_primary,
    "kill-replica": ProcessFaults.kill_replica,
    "stop": ProcessFaults.pause_primary,
    "kill-bus": ProcessFaults.kill_bus,
    "kill-bus-and-primary": ProcessFaults.kill_bus_and_primary,
    "restart": ProcessFaults.restart_node,
    "failover": ProcessFaults.switch_over,
}
"""The faults by name. Each returns a description of what it did."""

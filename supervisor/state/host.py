"""The state of this host: its processes, its files, and the replies of its supervisor and bus."""

from functools import cached_property
from typing import TYPE_CHECKING, Any

import attrs

from pycluster.cluster.messages.local import BusStatus, BusStatusRequest
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.connections import control
from pycluster.supervisor.connections.bus_watchdog import try_query_bus
from pycluster.supervisor.connections.proxy_control import query_proxy_stats
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import NoAnswerError, SupervisorError
from pycluster.supervisor.report.report import ClusterReport

if TYPE_CHECKING:
    from pycluster.cluster.consensus.persistent_state import PersistentState
    from pycluster.cluster.map.cluster_map import HostRecord
    from pycluster.cluster.messages.versions import Versions

VERSIONS_TIMEOUT_S = 2.0


@attrs.frozen
class HostState:
    """The facts about this host. Each fact is collected on first use, which may block, and then cached."""

    directory: ClusterDirectory
    config: ClusterConfig

    @cached_property
    def supervisor(self) -> ProcessIdentity | None:
        """The running supervisor."""
        return adoption.running_supervisor(self.directory)

    @cached_property
    def bus(self) -> ProcessIdentity | None:
        """The running bus."""
        return adoption.running_bus(self.directory)

    @cached_property
    def proxy(self) -> ProcessIdentity | None:
        """The running proxy."""
        return adoption.lock_holder(self.directory.proxy_pid_file)

    @cached_property
    def proxy_stats(self) -> dict[int, dict[str, Any]]:
        """The stats of each port that the proxy serves."""
        return query_proxy_stats(self.directory) if self.config.proxy_ports else {}

    @property
    def unserved_proxy_ports(self) -> list[int]:
        """The configured proxy ports that the proxy does not serve."""
        return [port for port in self.config.proxy_port_numbers if port not in self.proxy_stats]

    @cached_property
    def nodes(self) -> dict[str, adoption.RunningNode]:
        """The running nodes, by node id."""
        return adoption.running_nodes(self.directory, self.config)

    @cached_property
    def saved(self) -> "PersistentState | None":
        """The contents of `bus.state`, including the cluster map; None if the file is unreadable."""
        try:
            return load_persistent_state(self.directory)
        except SupervisorError:
            return None

    @property
    def hosts(self) -> "tuple[HostRecord, ...]":
        """All hosts in the cluster map; empty if the map is unreadable."""
        return self.saved.committed_map.hosts if self.saved else ()

    @cached_property
    def versions(self) -> "Versions | None":
        """The bus's reply about the other hosts; None if there are none, or if the bus does not respond."""
        return query_versions(self.directory) if len(self.hosts) > 1 else None

    def query_supervisor(self) -> ClusterReport:
        """Fetch the supervisor's report. Raises like `control.request`."""
        # A suspended supervisor (Ctrl-Z) cannot respond, so do not wait for the timeout.
        if self.supervisor is not None and self.supervisor.is_suspended():
            raise NoAnswerError("suspended")
        return control.request_report(self.directory.control_socket)

    def query_bus(self, *, with_nodes: bool, timeout_s: float) -> BusStatus | None:
        """Fetch the bus's status. Return None if the bus does not respond."""
        request = BusStatusRequest(with_nodes=with_nodes)
        return try_query_bus(self.directory.bus_socket, request, BusStatus, timeout_s=timeout_s)


def query_versions(directory: ClusterDirectory) -> "Versions | None":
    """Query the bus for the versions of other hosts. Return None if it is down or too old to report them."""
    from pycluster.cluster.messages.versions import Versions, VersionsQuestion

    return try_query_bus(directory.bus_socket, VersionsQuestion(), Versions, timeout_s=VERSIONS_TIMEOUT_S)

"""The state of this host: its processes, its files, and the replies of its supervisor and bus."""

from functools import cached_property
from typing import Any

import attrs
import trio

from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.messages.findings import FindingsReply, FindingsRequest
from pycluster.cluster.messages.local import BusStatus, BusStatusRequest
from pycluster.cluster.messages.settings import AwaitSettings, NodeSettingsReport, SettingsReply
from pycluster.cluster.messages.versions import Versions, VersionsQuestion
from pycluster.cluster.view import ClusterView
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import NoAnswerError, SupervisorError
from pycluster.supervisor.hints import format_absolute_command, format_command
from pycluster.supervisor.monitoring.collector import BUS_TIMEOUT_S
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.connections.bus_watchdog import query_hosts, try_query_bus
from pycluster.supervisor.monitoring.connections.proxy_control import query_proxy_stats
from pycluster.supervisor.monitoring.report.report import ClusterReport


@attrs.frozen
class HostState:
    """The facts about this host. Each fact is collected on first use, which may block, and then cached.

    `is_for_remote_reader` makes the advised commands independent of this process's directory and `PATH`.
    """

    directory: ClusterDirectory
    config: ClusterConfig
    is_for_remote_reader: bool = attrs.field(default=False, kw_only=True)

    def format_cmd(self, command: str) -> str:
        """Return the shell command that runs a subcommand on this host."""
        formatter = format_absolute_command if self.is_for_remote_reader else format_command
        return formatter(command, self.directory.path)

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
        return [each.number for each in self.config.proxy_ports if each.number not in self.proxy_stats]

    @cached_property
    def nodes(self) -> dict[str, adoption.RunningNode]:
        """The running nodes, by node id."""
        return adoption.running_nodes(self.directory, self.config)

    @cached_property
    def saved(self) -> PersistentState | None:
        """The contents of `bus.state`, including the cluster map; None if the file is unreadable."""
        try:
            return load_persistent_state(self.directory)
        except SupervisorError:
            return None

    @cached_property
    def state(self) -> PersistentState | None:
        """`saved` with the bus's current cluster map, which the file lacks while its disk is slow."""
        if self.saved and self.bus_status and (newer := self.bus_status.newer_map):
            return attrs.evolve(self.saved, cluster_map=newer)
        return self.saved

    @cached_property
    def view(self) -> ClusterView | None:
        """The nodes in the cluster map, without their health; None if the map is unreadable."""
        if (state := self.state) is None:
            return None
        return build_view(state.committed_map, {}, version=state.committed_map.version, host_id=state.host_id)

    @property
    def hosts(self) -> tuple[HostRecord, ...]:
        """All hosts in the cluster map; empty if the map is unreadable."""
        return self.state.committed_map.hosts if self.state else ()

    @cached_property
    def versions(self) -> Versions | None:
        """The bus's reply about the other hosts; None without a bus port, or if it does not respond."""
        return query_versions(self.directory) if self.config.bus_port else None

    @cached_property
    def report(self) -> ClusterReport | SupervisorError:
        """The supervisor's report, or the error of `control.request`."""
        # A suspended supervisor (Ctrl-Z) cannot respond, so do not wait for the timeout.
        if self.supervisor is not None and self.supervisor.is_suspended():
            return NoAnswerError("suspended")
        try:
            return control.request_report(self.directory.control_socket)
        except SupervisorError as exc:
            return exc

    @cached_property
    def bus_status(self) -> BusStatus | None:
        """The bus's status; None if the bus does not respond."""
        request = BusStatusRequest(known_map_version=self.saved.committed_map.version if self.saved else None)
        return try_query_bus(self.directory.bus_socket, request, BusStatus, timeout_s=BUS_TIMEOUT_S)

    @cached_property
    def peers(self) -> dict[HostRecord, FindingsReply]:
        """The reply or connection error of each other host; empty if the bus cannot query them."""
        if not (self.saved and self.bus_status and self.versions):
            return {}
        errors = self.versions.problems
        others = [each for each in self.hosts if each.host_id != self.saved.host_id]
        live = [each.host_id for each in others if not each.is_fenced and each.host_id not in errors]
        requests = [FindingsRequest(host_id=each) for each in live]
        replies = trio.run(query_hosts, self.directory.bus_socket, requests, FindingsReply)
        replies |= {key: FindingsReply(problem=error, is_unreachable=True) for key, error in errors.items()}
        silence = FindingsReply(problem="no reply", is_unreachable=True)
        return {each: replies.get(each.host_id, silence) for each in others}

    @property
    def cluster_status(self) -> BusStatus | None:
        """The bus's status with the coordinator's list of waiting shards, if that host has replied."""
        waits = next((each.waits for each in self.peers.values() if each.waits), None)
        return attrs.evolve(self.bus_status, waits=waits) if self.bus_status and waits else self.bus_status

    @property
    def node_waits(self) -> dict[str, str]:
        """Maps the id of each local node whose shard cannot accept writes to the reason for the wait."""
        if not (self.state and (status := self.cluster_status)):
            return {}
        reasons = {(each.slots, each.plain_port): each.waits_for for each in status.waits}
        shards = {plan.node_id: self.state.committed_map.shard_of(plan.node_id) for plan in self.config.nodes}
        return {
            node_id: reason
            for node_id, shard in shards.items()
            if shard is not None and (reason := reasons.get((shard.slots, shard.plain_port)))
        }

    @cached_property
    def settings_replies(self) -> dict[str, SettingsReply]:
        """The reachable hosts' progress with the cluster-wide settings, if any have ever been set."""
        if not (self.state and self.bus_status and (version := self.state.committed_map.settings.version)):
            return {}
        live = [each.host_id for each in self.hosts if not each.is_fenced]
        requests = [AwaitSettings(host_id=each, base_version=version - 1, wants_report=True) for each in live]
        replies = trio.run(query_hosts, self.directory.bus_socket, requests, SettingsReply, BUS_TIMEOUT_S)
        return {key: each for key, each in replies.items() if not each.is_unreachable}

    @property
    def node_settings(self) -> dict[str, NodeSettingsReport]:
        """The nodes' reports in `settings_replies`, by node id."""
        reports = (each.report for each in self.settings_replies.values() if each.report)
        return {node.node_id: node for each in reports for node in each.nodes}


def query_versions(directory: ClusterDirectory) -> Versions | None:
    """Query the bus for the versions of other hosts. Return None if it is down."""
    return try_query_bus(directory.bus_socket, VersionsQuestion(), Versions, timeout_s=BUS_TIMEOUT_S)

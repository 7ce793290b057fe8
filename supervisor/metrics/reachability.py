"""Detects a partial partition in which another host serves this host's ports better, for `/ready`.

A host is unready only if a peer reaches a strict superset of the primaries that it reaches. So a host that
reaches the most primaries stays ready, whichever links or shards have failed.
"""

import logging
from collections.abc import Callable, Collection, Sequence

import trio

from pycluster.bus.requests.reachability import QUICK_PROBE_TIMEOUT_S, find_unreachable
from pycluster.bus.spec import NODE_TIMEOUT_BETWEEN_HOSTS_MS_MIN, spec_fields_from_settings
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, MemberRecord
from pycluster.cluster.messages.host_requests import ReachabilityReply, ReachabilityRequest
from pycluster.cluster.view import NodeId
from pycluster.runtime.limited_log import LimitedLog
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import load_cluster_map, load_persistent_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.bus_watchdog import query_hosts

limited_log = LimitedLog(logging.getLogger(__name__), interval_ms=60_000)

CHECK_INTERVAL_S = 2.0
PEER_TIMEOUT_S = QUICK_PROBE_TIMEOUT_S + 1.0
PEERS_MAX = 3
"""How many other hosts one check queries. Each of them probes every primary."""


class ReachabilityMonitor:
    """Probes the primaries in the background, because a failing probe takes a full node timeout."""

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory
        self.problems: Sequence[str] = ()
        """The reasons why the host is unready, according to the latest check."""

    async def run(self, get_config: Callable[[], ClusterConfig]) -> None:
        """Update `problems` until cancelled."""
        while True:
            try:
                config = get_config()
                self.problems = await self._check(config) if config.bus_port and config.ports else ()
            except SupervisorError as exc:
                limited_log.warning("cannot check whether the primaries are reachable: %s", exc)
            await trio.sleep(CHECK_INTERVAL_S)

    async def _check(self, config: ClusterConfig) -> list[str]:
        state = await trio.to_thread.run_sync(load_persistent_state, self._directory)
        timeout_ms = spec_fields_from_settings(config.settings)["node_timeout_ms"]
        timeout_s = max(timeout_ms, NODE_TIMEOUT_BETWEEN_HOSTS_MS_MIN) / 1_000
        primaries = _primaries_of_ports(state.committed_map, config)
        if not (unreachable := await find_unreachable(primaries.values(), state.host_id, timeout_s)):
            return []
        # A primary that has failed has usually been replaced by now.
        cluster_map = await trio.to_thread.run_sync(load_cluster_map, self._directory)
        primaries = _primaries_of_ports(cluster_map, config)
        if not (suspects := {each.host_id for each in primaries.values() if each.node_id in unreachable}):
            return []
        peers = _choose_peers(cluster_map, state.host_id, suspects)
        requests = [ReachabilityRequest(host_id=each, node_ids=tuple(primaries)) for each in peers]
        replies = await query_hosts(self._directory.bus_socket, requests, ReachabilityReply, PEER_TIMEOUT_S)
        missed = missed_primaries(primaries.keys() - unreachable, [*replies.values()])
        # The fault may have ended between this host's probe and the peer's.
        members = [each for each in primaries.values() if each.node_id in missed]
        confirmed = await find_unreachable(members, state.host_id, QUICK_PROBE_TIMEOUT_S)
        return [
            f"cannot reach the primary {each.host}:{each.port}, which another host reaches"
            for each in members
            if each.node_id in confirmed
        ]


def missed_primaries(reached: set[NodeId], replies: Collection[ReachabilityReply]) -> set[NodeId]:
    """Return the additional primaries of the peers that also reach every primary in `reached`."""
    supersets = (each.node_ids for each in replies if reached.issubset(each.node_ids))
    return {node_id for node_ids in supersets for node_id in node_ids} - reached


def _primaries_of_ports(cluster_map: ClusterMap, config: ClusterConfig) -> dict[NodeId, MemberRecord]:
    """Return the primaries to which this host's ports forward requests, except those of fenced hosts."""
    plain_ports = {each.plain_port for each in config.ports.values()}
    members = (
        cluster_map.members_by_id[shard.primary_id]
        for shard in cluster_map.shards
        if shard.primary is not None and shard.holds_data and shard.plain_port in plain_ports
    )
    return {each.node_id: each for each in members if not cluster_map.hosts_by_id[each.host_id].is_fenced}


def _choose_peers(cluster_map: ClusterMap, own_id: HostId, suspects: Collection[HostId]) -> list[HostId]:
    """Choose the unfenced hosts with nodes whose ids follow `own_id` cyclically, with `suspects` last."""
    others = {each.host_id for each in cluster_map.members} - {own_id}
    unfenced = (each for each in others if not cluster_map.hosts_by_id[each].is_fenced)
    return sorted(unfenced, key=lambda each: (each in suspects, each < own_id, each))[:PEERS_MAX]

"""Handles requests from joining hosts: describes the cluster and adds the host to the cluster map."""

import json
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import attrs
import trio

from pycluster.bus.peers.handshake import PeerIdentity
from pycluster.bus.peers.stream import PeerStream
from pycluster.bus.runner.runner import COMMIT_TIMEOUT_S, HostRunner
from pycluster.cluster.consensus.persistent_state import add_member_changes
from pycluster.cluster.map.changes import AddHost, AtomicChanges, Change, JoinHost, has_joined
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.map.host_changes import ChangeHostAddress
from pycluster.cluster.map.slot_changes import AssignSlots
from pycluster.cluster.messages.join import (
    ClusterInfoRedirect,
    ClusterInfoReply,
    ClusterInfoRequest,
    ClusterSecrets,
    JoinReply,
    JoinRequest,
)
from pycluster.runtime import clock
from pycluster.runtime.member_login import secrets_of

CONFIG_FILE_NAME = "cluster.json"
"""The supervisor's configuration file, which includes the node settings."""
HostRequest = ClusterInfoRequest | JoinRequest
SECRET_ROTATION_ERROR = (
    "the cluster secret is being rotated; retry once all of the cluster's nodes are running"
)


class JoinHandler:
    """Handles requests from hosts that have not joined yet.

    Args:
        runner: Drives the host's state machine.
        directory: The local cluster directory.
        bus_port: The port on which other hosts reach this one.
        has_supervisor: False for a witness.
    """

    def __init__(self, runner: HostRunner, directory: Path, bus_port: int, *, has_supervisor: bool) -> None:
        self._runner = runner
        self._has_supervisor = has_supervisor
        self._bus_port = bus_port
        self._directory = directory

    async def handle(
        self, stream: PeerStream, request: HostRequest
    ) -> ClusterInfoReply | ClusterInfoRedirect | JoinReply:
        """Return the reply to a request. If it changes the cluster map, wait until the change is
        committed.
        """
        if isinstance(request, ClusterInfoRequest) and not self._has_supervisor:
            return ClusterInfoRedirect(cluster_map=self._runner.host.cluster_map)
        config = json.loads(await trio.Path(self._directory / CONFIG_FILE_NAME).read_text())
        names = ("secret", "bus_secret", "settings")
        credentials = ClusterSecrets(**{name: config[name] for name in names})
        proxy_ports = config.get("proxy_ports", ())
        if isinstance(request, JoinRequest):
            if stream.uses_password and len(secrets_of(credentials.secret)) > 1:
                return JoinReply(problem=SECRET_ROTATION_ERROR)
            handle = await self._join(stream.peer, request)
            if handle.cluster_map is None or not stream.uses_password:
                return handle
            secrets_only = attrs.evolve(credentials, settings={})
            return attrs.evolve(handle, encrypted_secrets=await _encrypt(stream, secrets_only))
        host = self._runner.host
        return ClusterInfoReply(
            cluster_map=host.cluster_map,
            coordinator=host.coordinator,
            replicas=config["replicas"],
            settings={},
            secret="",
            encrypted_secrets=b"" if stream.uses_password else await _encrypt(stream, credentials),
            cache=config.get("cache", ""),
            port_settings=config.get("port_settings", {}),
            memcached_ports=tuple(config.get("memcached_ports", ())),
            generates_certificates=config.get("makes_certificates", False),
            tls_names=tuple(config.get("tls_names", ())),
            proxy_ports=tuple(
                {name: int(value) for name, value in each.items()}
                for each in proxy_ports
                if "purpose" not in each
            ),
            redis_ports=_timeouts_by_port(proxy_ports, "redis"),
            cache_ports=_timeouts_by_port(proxy_ports, "cache"),
            batch_ports=tuple(
                each["port"]
                for each in proxy_ports
                if each.get("purpose") == "cache" and not each["splits_transactions"]
            ),
            proxy_workers=config.get("proxy_workers", 0),
            defaulted=tuple(config.get("defaulted", ())),
        )

    def _own_address_change(self, cluster_map: ClusterMap, request: JoinRequest) -> Iterator[Change]:
        """Yield the change that records this host's address, if the cluster map has none yet."""
        me = cluster_map.hosts_by_id[self._runner.host.host_id]
        if request.contacted_address and not me.bus_port:
            yield ChangeHostAddress(
                host_id=me.host_id, bus_host=request.contacted_address, bus_port=self._bus_port
            )

    async def _join(self, peer: PeerIdentity, request: JoinRequest) -> JoinReply:
        """Add a host. This is idempotent, because a host retries a join whose outcome is unknown."""
        cluster_map = self._runner.host.cluster_map
        node_ids = frozenset(node.node_id for node in request.nodes)
        if has_joined(cluster_map, peer.host_id, node_ids):
            return JoinReply(cluster_map=cluster_map)
        record = HostRecord(host_id=peer.host_id, bus_host=peer.bus_host, bus_port=peer.bus_port)
        admissions = add_member_changes(cluster_map, request.nodes, peer.host_id, new_id=clock.new_node_id)
        shards = {admission.member.node_id: admission.member.shard_id for admission in admissions}
        try:
            slots = [
                AssignSlots(shard_id=shards[node_slots.node_id], slots=node_slots.slots)
                for node_slots in request.slots
            ]
        except KeyError as exc:
            return JoinReply(problem=f"slots were given for node {exc}, which is not among the joining nodes")
        changes = AtomicChanges(
            (*self._own_address_change(cluster_map, request), AddHost(host=record), *admissions, *slots)
        )
        change = JoinHost(host_id=peer.host_id, node_ids=node_ids, changes=changes)
        if not await self._runner.wait_until_coordinator():
            return JoinReply(problem=self._runner.commit_error)
        with self._runner.handling_events() as host:
            proposal = host.propose(change, now_ms=clock.boottime_ms())
        if proposal is None:
            return JoinReply(problem=self._runner.commit_error)
        with trio.move_on_after(COMMIT_TIMEOUT_S):
            await self._runner.wait_until(lambda: proposal.is_done)
        if not proposal.is_done or proposal.problem:
            return JoinReply(problem=proposal.problem or self._runner.commit_error)
        return JoinReply(cluster_map=self._runner.host.cluster_map)


def _timeouts_by_port(proxy_ports: Iterable[Mapping[str, Any]], purpose: str) -> dict[str, int]:
    return {str(each["port"]): each["timeout_ms"] for each in proxy_ports if each.get("purpose") == purpose}


async def _encrypt(stream: PeerStream, credentials: ClusterSecrets) -> bytes:
    return await trio.to_thread.run_sync(stream.encrypt, credentials.to_json())

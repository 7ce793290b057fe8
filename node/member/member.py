"""Applies the cluster's views to the engine, and tracks what this node is in its cluster."""

import logging
import os
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol

import attrs

from pycluster.cluster.charter.charter import RunId
from pycluster.cluster.messages.known_view import KnownView
from pycluster.cluster.messages.local import NodeHello, NodeStatus, TopologyUpdate
from pycluster.cluster.topology import (
    NOT_COVERED,
    UNHEARD,
    EndpointType,
    Topology,
    reachable_host,
    topology_of,
    vacant_reason,
)
from pycluster.cluster.view import Announced, ClusterView, NodeId, NodeRecord, Role, ShardId
from pycluster.files.lease_page import PAGE_NAME
from pycluster.node.commands.cluster import Standing
from pycluster.node.commands.cluster_replies import ClusterReplies, LinkCounters
from pycluster.node.file_names import RECORD_NAME
from pycluster.node.replication.import_link import Destination
from pycluster.node.replication.replication import PrimaryAddress
from pycluster.node.replication.unix_link import Neighbour
from pycluster.node.spec import NodeSpec
from pycluster.runtime.client_sockets import socket_path

log = logging.getLogger(__name__)

FULL_COVERAGE_SETTING = "cluster-require-full-coverage"


class MemberEngine(Protocol):
    """The part of the engine that a member needs."""

    def set_topology(
        self,
        *,
        slot_owners: bytes,
        endpoints: Sequence[tuple[str | None, int]],
        mine: int | None,
        replica: bool,
        down_reason: str | None,
        importing: bytes | None = None,
        open_slots: Sequence[tuple[int, int, bool]] = (),
    ) -> None:
        """As ``Engine.set_topology``."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """As ``Engine.config_get``."""

    def info(self, *sections: str) -> dict[str, str]:
        """As ``Engine.info``."""

    def dbsize(self) -> int:
        """As ``Engine.dbsize``."""

    def life_page(self) -> int:
        """As ``Engine.life_page``."""

    def follow_lease(self, fd: int | None) -> None:
        """As ``Engine.follow_lease``."""

    def replication(self) -> dict[str, Any]:
        """As ``Engine.replication``."""


class Replication(Protocol):
    """The node's link with its primary."""

    def follow(self, primary: PrimaryAddress) -> None:
        """Follow this primary from now on; if it is the same as before, the link stays."""

    def lead(self) -> None:
        """Follow no primary: the data may be changed here."""

    def stand_by(self) -> None:
        """Follow no primary yet, and accept no replicas."""


class Copy(Protocol):
    """The node's copy of its shard."""

    @property
    def is_sealed(self) -> bool:
        """Whether the copy takes nothing from anybody."""

    def handle_entry(self, entry_version: int, owner: RunId | None, sync_set: Sequence[RunId]) -> None:
        """Take over the owner and the sync set from the charter."""

    def handle_role(self, shard_id: ShardId, *, leads: bool) -> None:
        """The node leads or follows this shard."""

    def end_pause(self, entry_version: int) -> None:
        """Resume after a pause: the charter has decided who owns the data."""


class Exporting(Protocol):
    """Sends slots to another shard."""

    def handle_imports(self, destinations: Mapping[int, Destination]) -> None:
        """Take over the imports of slots that this run owns."""


class OwnersPort(Protocol):
    """A port at which only the owner of the data serves clients."""

    def open(self) -> None:
        """Serve clients from now on."""

    def close(self) -> None:
        """Stop serving clients."""


class Member:
    """Makes the engine and the link with the primary follow the newest view.

    Until the first view the node serves no slot.

    Args:
        spec: The node.
        pid: The node's process.
        engine: Gets the topology, and the first one ("nothing heard yet") at once.
        replication: Follows the node that the view names.
        copy: Is told who owns the data.
        keep: Called with the view when the charter has a new version.
        plain_port: Is open while the node owns its shard's data.
        export: Is told which of the shard's slots are on their way elsewhere.
    """

    def __init__(
        self,
        spec: NodeSpec,
        pid: int,
        engine: MemberEngine,
        replication: Replication,
        copy: Copy,
        keep: Callable[[KnownView], None] = lambda _known: None,
        plain_port: OwnersPort | None = None,
        export: Exporting | None = None,
    ) -> None:
        self._export = export
        self._plain_port = plain_port
        self._replication = replication
        self._copy = copy
        self._keep = keep
        self._spec = spec
        self._pid = pid
        self._engine = engine
        self._endpoint_type = EndpointType.IP
        self._is_barred = False
        self._announced = Announced()
        self._read_settings()
        self._known = KnownView(_alone(spec))
        self._rendered: ClusterReplies | None = None
        self._heard = self._has_left = False
        self._leads = False
        self._placed = self._topology = UNHEARD
        self._set_topology(UNHEARD)

    @property
    def hello(self) -> NodeHello:
        """The first message of this process to a bus."""
        spec = self._spec
        return NodeHello(
            node_id=spec.node_id,
            run_id=spec.run_id,
            pid=self._pid,
            host=spec.host,
            port=spec.port,
            announced=self._announced,
            life_page=self._engine.life_page(),
        )

    @property
    def status(self) -> NodeStatus:
        """The node's present figures."""
        info = self._engine.info("memory", "clients")
        return NodeStatus(
            keys_count=self._engine.dbsize(),
            memory_used_bytes=int(info.get("used_memory", "0")),
            clients_count=int(info.get("connected_clients", "0")),
        )

    def standing(self, counters: LinkCounters) -> Standing:
        """What the ``CLUSTER`` commands answer from; ``counters`` are those of the link with the bus."""
        return Standing(
            replies=self._replies,
            heard=self._heard,
            serving=self._topology.down_reason is None,
            counters=counters,
            offsets=self._offsets,
            has_left=self._has_left,
        )

    def shard_peers(self) -> dict[NodeId, tuple[str, int]]:
        """The replication addresses of the other nodes of this node's shard."""
        peers = (node for node in self._known.shard(self._me.shard_id) if node.node_id != self._spec.node_id)
        return {node.node_id: (reachable_host(node), node.port) for node in peers}

    def follow_settings(self) -> None:
        """React to changed settings: clients may reach this node at another address now."""
        before = self._endpoint_type
        self._read_settings()
        if self._endpoint_type is before or not self._heard:
            return
        self._rendered = None
        self._placed = self._topology_of(self._known.view)
        self._set_topology(attrs.evolve(self._topology, endpoints=self._placed.endpoints))

    def _read_settings(self) -> None:
        settings = self._engine.config_get("cluster-*")
        is_barred = settings["cluster-replica-no-failover"] == "yes"
        if is_barred and not self._is_barred:
            log.warning(
                "cluster-replica-no-failover: as a replica, this node takes over only by CLUSTER FAILOVER. "
                "After a crash, its primary goes on with what its own files have, and this node follows it"
            )
        self._is_barred = is_barred
        self._endpoint_type = EndpointType(settings["cluster-preferred-endpoint-type"])
        self._announced = Announced(
            ip=settings["cluster-announce-ip"],
            port=int(settings["cluster-announce-port"]),
            hostname=settings["cluster-announce-hostname"],
        )

    def _offsets(self) -> dict[NodeId, int]:
        """The offsets of this node, and of its replicas as far as they have reported them."""
        me, state = self._replies.me, self._engine.replication()
        by_port = {replica.port: replica.node_id for replica in self._replies.view.replicas_of(me)}
        offsets = {me.node_id: int(state["offset"])}
        for replica in state["replicas"]:
            node_id = by_port.get(int(str(replica["address"]).rpartition(":")[2] or 0))
            if node_id is not None and node_id != me.node_id:
                offsets[node_id] = int(replica["offset"])
        return offsets

    @property
    def _replies(self) -> ClusterReplies:
        """Replies for the present view; made when a client asks, as most views are replaced before."""
        if self._rendered is None:
            view = self._known.view if self._spec.plain_port else self._known.view.sharded
            self._rendered = ClusterReplies(view, self._spec.node_id, self._endpoint_type)
        return self._rendered

    def apply(self, view: ClusterView) -> None:
        """Follow this view from now on. It comes from the bus, so it is the newest.

        If the node is not in it, it has left the cluster: it still knows the others, and sends clients to
        them.
        """
        self._follow_lease()
        self._has_left = view.get(self._spec.node_id) is None
        if self._has_left:
            log.warning("this node is no member of cluster %s any more", view.cluster_id)
            view = attrs.evolve(view, nodes=(*view.nodes, _without_slots(self._spec, view.current_epoch)))
        self._known, self._rendered = KnownView(view), None
        if not self._has_left:
            self._keep(self._known)
        self._placed = self._topology_of(view)
        self._take_role()

    def update(self, update: TopologyUpdate) -> None:
        """Apply changes of the view; raises MessageError if they do not continue it."""
        epoch = self._known.current_epoch
        is_routing_changed = self._known.update(update)
        self._rendered = None
        if self._spec.node_id in update.gone:
            self.apply(self._known.view)
            return
        if is_routing_changed or self._needs_full_coverage:
            self._placed = self._topology_of(self._known.view)
            self._take_role()
        elif any(node.shard_id == self._me.shard_id for node in update.nodes):
            self._take_role()
        if self._known.current_epoch != epoch:
            self._keep(self._known)

    def _follow_lease(self) -> None:
        """Use the page of the bus that has just welcomed this node; raises OSError, EngineError."""
        try:
            descriptor = os.open(self._spec.bus_socket.with_name(PAGE_NAME), os.O_RDONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            self._engine.follow_lease(None)
            return
        try:
            self._engine.follow_lease(descriptor)
        finally:
            os.close(descriptor)

    @property
    def _me(self) -> NodeRecord:
        return self._known.node(self._spec.node_id)

    @property
    def _needs_full_coverage(self) -> bool:
        # The setting that the node was started with counts, not the engine's default (Redis's): with that
        # one, a slot that is down for the moment of a restart would stop the whole cluster.
        return self._spec.settings.get(FULL_COVERAGE_SETTING) == "yes"

    def _topology_of(self, view: ClusterView) -> Topology:
        topology = topology_of(
            view,
            self._spec.node_id,
            require_full_coverage=self._needs_full_coverage,
            endpoint_type=self._endpoint_type,
        )
        # A node that has left is in a shard of its own without slots, but keeps its data.
        return attrs.evolve(topology, importing=None) if self._has_left else topology

    def _take_role(self) -> None:
        """Lead, follow or wait, as the shard's entry says."""
        topology, me = self._placed, self._me
        members = self._known.shard(me.shard_id)
        primary = next((node for node in members if node.role is Role.PRIMARY), None)
        owner = None if primary is None else primary.run_id
        # A shard belongs to a run: a process that has just started owns nothing until the charter names it.
        leads = me.role is Role.PRIMARY and owner == self._spec.run_id
        if me.role is Role.PRIMARY and not leads:
            topology = attrs.evolve(topology, down_reason=topology.down_reason or vacant_reason(me))
        if not self._heard or topology.down_reason != self._topology.down_reason or leads != self._leads:
            log.info("%s", _standing(topology.down_reason, me.role))
        self._heard, self._leads = True, leads
        copies = [node for node in members if node.role is Role.REPLICA] if me.role is Role.PRIMARY else []
        sync_set = [replica.run_id for replica in copies if replica.counts and replica.run_id is not None]
        self._copy.handle_entry(me.entry_version, owner, sync_set)
        # A node that becomes a replica refuses writes before it follows. One that becomes a primary stops
        # following before it accepts them.
        if leads:
            self._replication.lead()
        if topology != self._topology:
            self._set_topology(topology)
        # A replica would refuse these clients' writes and serve them stale reads. They reconnect and reach
        # the new primary.
        if not leads and self._plain_port is not None:
            self._plain_port.close()
        if not leads and not self._copy.is_sealed:
            self._follow(primary)
        self._copy.handle_role(me.shard_id, leads=leads)
        self._copy.end_pause(me.entry_version)
        if leads and self._plain_port is not None:
            self._plain_port.open()
        if self._export is not None:
            self._export.handle_imports(self._destinations() if leads else {})

    def _destinations(self) -> dict[int, Destination]:
        """Where slots of this node's shard are on their way to."""
        found = self._known.imports_from(self._me.shard_id)
        return {each.number: Destination(node=self._address(node), since=each.since) for each, node in found}

    def _follow(self, primary: NodeRecord | None) -> None:
        """Follow the run that owns the data; nobody while there is none, or it is known to have ended."""
        if primary is None or primary.node_id == self._spec.node_id or primary.run_id is None:
            self._replication.stand_by()
        else:
            self._replication.follow(self._address(primary))

    def _address(self, node: NodeRecord) -> PrimaryAddress:
        """Where another node is reached."""
        host, spec = reachable_host(node), self._spec
        if host != reachable_host(self._me):
            return PrimaryAddress(host, node.port, is_member=True)
        neighbour = Neighbour(
            node_id=node.node_id,
            record=spec.directory.parent / str(node.port) / RECORD_NAME,
            socket_path=socket_path(spec.bus_socket.parent, node.port),
        )
        return PrimaryAddress(host, node.port, is_member=True, neighbour=neighbour)

    def _set_topology(self, topology: Topology) -> None:
        self._topology = topology
        self._engine.set_topology(
            slot_owners=topology.slot_owners,
            endpoints=topology.endpoints,
            mine=topology.mine,
            replica=topology.replica,
            down_reason=topology.down_reason,
            importing=topology.importing,
            open_slots=topology.open_slots,
        )


def _alone(spec: NodeSpec) -> ClusterView:
    """The view before anything was heard: the node itself, without slots."""
    myself = attrs.evolve(_without_slots(spec, 0), run_id=None)
    return ClusterView(cluster_id=spec.node_id, version=0, current_epoch=0, nodes=(myself,))


def _without_slots(spec: NodeSpec, entry_version: int) -> NodeRecord:
    """The node itself, in a shard of its own."""
    return NodeRecord(
        node_id=spec.node_id,
        shard_id=spec.node_id,
        name=spec.name,
        host=spec.host,
        port=spec.port,
        bus_host=spec.host,
        bus_port=0,
        role=Role.PRIMARY,
        config_epoch=0,
        run_id=spec.run_id,
        entry_version=entry_version,
    )


def _standing(down_reason: str | None, role: Role) -> str:
    """The node's state for the log and for its clients."""
    if down_reason is None:
        return f"serving as {role.value}"
    return f"not serving: {down_reason.removeprefix(f'{NOT_COVERED}: ')}"

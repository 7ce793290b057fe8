"""Applies the cluster's views to the engine, and tracks this node's role."""

import logging
import os
from collections.abc import Callable, Sequence
from typing import Protocol

import attrs

from pycluster.cluster.map.cluster_map import RunId
from pycluster.cluster.messages.cached_view import CachedView
from pycluster.cluster.messages.local import NodeHello, NodeStats, TopologyUpdate
from pycluster.cluster.topology import (
    EMPTY_TOPOLOGY,
    SLOTS_NOT_COVERED_ERROR,
    EndpointType,
    Topology,
    build_topology,
    no_primary_reason,
    reachable_host,
)
from pycluster.cluster.view import (
    COUNTER_MAX,
    AnnouncedAddress,
    ClusterView,
    NodeId,
    NodeRecord,
    Role,
    ShardId,
)
from pycluster.node._engine import Engine
from pycluster.node.commands.cluster import ClusterState
from pycluster.node.commands.cluster_replies import ClusterReplies, LinkCounters
from pycluster.node.commands.server_import import Link
from pycluster.node.file_names import NODE_RECORD_FILE_NAME
from pycluster.node.member.plain_port import PlainPort
from pycluster.node.member.shard_limit import ShardLimit
from pycluster.node.process.memory_report import INFO_SECTIONS, memory_report
from pycluster.node.replication.import_link import MigrationTarget
from pycluster.node.replication.primary_link import PrimaryAddress
from pycluster.node.replication.slot_export import SlotExport
from pycluster.node.replication.unix_link import LocalPeer
from pycluster.node.spec import NodeSpec
from pycluster.runtime.sockets.client_sockets import socket_path
from pycluster.runtime.sockets.tcp_links import LinkTimeout
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, is_page_missing

log = logging.getLogger(__name__)

BACKLOG_SETTING = "repl-backlog-size"
FULL_COVERAGE_SETTING = "cluster-require-full-coverage"
NODE_TIMEOUT_SETTING = "cluster-node-timeout"
SERVE_STALE_SETTING = "replica-serve-stale-data"


class ShardState(Protocol):
    """The node's local copy of its shard's data."""

    @property
    def is_fenced(self) -> bool:
        """Whether the node is fenced, so that it must not replicate from any primary."""

    def apply_shard_entry(
        self, entry_version: int, primary_run_id: RunId | None, in_sync_set: Sequence[RunId]
    ) -> None:
        """Apply the primary and the in-sync set from the cluster map."""

    def apply_record(self, record: NodeRecord, *, is_primary: bool) -> None:
        """Apply the shard's mode and its in-sync replicas on other hosts from this node's record."""

    def handle_role(self, shard_id: ShardId, *, is_primary: bool) -> None:
        """Record whether the node is this shard's primary or a replica."""

    def end_pause(self, entry_version: int) -> None:
        """Resume paused writes, now that the cluster map has determined the primary."""


class Member:
    """Keeps the engine and the replication link in line with the latest view.

    The node serves no slots until it has received a view.

    Args:
        spec: The node's configuration.
        pid: The node's process id.
        engine: Receives the topology, starting immediately with a placeholder that serves no slots.
        replication: Replicates from the primary in the view.
        shard_state: Is notified of the shard's primary.
        on_new_version: Called with the view whenever the cluster map version changes.
        plain_port: Kept open while the node is its shard's primary.
        export: Is notified of which of the shard's slots are being migrated away.
    """

    def __init__(
        self,
        spec: NodeSpec,
        pid: int,
        engine: Engine,
        replication: Link,
        shard_state: ShardState,
        on_new_version: Callable[[CachedView], None] = lambda _view: None,
        plain_port: PlainPort | None = None,
        export: SlotExport | None = None,
    ) -> None:
        if NODE_TIMEOUT_SETTING in spec.settings:
            LinkTimeout.node_timeout_ms = int(spec.settings[NODE_TIMEOUT_SETTING])
        self._export = export
        self._plain_port = plain_port
        self._replication = replication
        self._shard_state = shard_state
        self._on_new_version = on_new_version
        self._spec = spec
        self._pid = pid
        self._engine = engine
        self._endpoint_type = EndpointType.IP
        self._is_failover_disabled = False
        self._settings_changes = 0
        self._announced = AnnouncedAddress()
        self._maxmemory_bytes = 0
        self._shard_limit = ShardLimit(engine)
        self._read_settings()
        self._view = CachedView(_initial_view(spec))
        self._cached_replies: ClusterReplies | None = None
        self._has_view = self._has_left = False
        self._is_primary = self._overrides_stale_reads = False
        self._synced_shard_id: ShardId | None = None
        """The shard of which this process has been the primary or a synced replica."""
        self._view_topology = self._topology = EMPTY_TOPOLOGY
        self._set_topology(EMPTY_TOPOLOGY)

    @property
    def hello(self) -> NodeHello:
        """The hello message that this process sends to a bus."""
        spec = self._spec
        return NodeHello(
            node_id=spec.node_id,
            run_id=spec.run_id,
            pid=self._pid,
            host=spec.host,
            port=spec.port,
            announced=self._announced,
            heartbeat_page_fd=self._engine.heartbeat_page(),
        )

    @property
    def status(self) -> NodeStats:
        """The node's current stats."""
        info = self._engine.info("clients", *INFO_SECTIONS)
        backlog_bytes = int(self._engine.config_get(BACKLOG_SETTING)[BACKLOG_SETTING])
        return NodeStats(
            keys_count=self._engine.dbsize(),
            memory_used_bytes=int(info.get("used_memory", "0")),
            clients_count=int(info.get("connected_clients", "0")),
            memory=memory_report(info, self._own_record.slot_count, backlog_bytes),
            maxmemory_bytes=self._maxmemory_bytes,
        )

    @property
    def status_inputs(self) -> tuple[int, int]:
        """The number of slots that the view assigns to this node, and of changes to its settings."""
        return self._own_record.slot_count, self._settings_changes

    def cluster_state(self, counters: LinkCounters) -> ClusterState:
        """Return the state from which ``CLUSTER`` commands reply. ``counters`` come from the bus link."""
        return ClusterState(
            replies=self._cluster_replies,
            has_view=self._has_view,
            serving=self._topology.down_reason is None,
            counters=counters,
            offsets=self._replication_offsets,
            has_left=self._has_left,
        )

    def shard_peers(self) -> dict[NodeId, tuple[str, int]]:
        """Return the replication addresses of the other nodes in this shard."""
        peers = (
            node
            for node in self._view.shard_nodes(self._own_record.shard_id)
            if node.node_id != self._spec.node_id
        )
        return {node.node_id: (reachable_host(node), node.port) for node in peers}

    def address_in_shard(self, node_id: NodeId) -> PrimaryAddress | None:
        """Return the replication address of a node, or None if it is not in this shard."""
        nodes = self._view.shard_nodes(self._own_record.shard_id)
        return next((self._replication_address(node) for node in nodes if node.node_id == node_id), None)

    def apply_settings(self) -> None:
        """Apply changed settings, which may affect the addresses advertised to clients."""
        self._settings_changes += 1
        before = self._endpoint_type
        self._read_settings()
        me = self._own_record
        self._shard_limit.apply(self._maxmemory_bytes, me, self._view.shard_nodes(me.shard_id))
        if self._endpoint_type is before or not self._has_view:
            return
        self._cached_replies = None
        self._view_topology = self._build_topology(self._view.view)
        self._set_topology(attrs.evolve(self._topology, endpoints=self._view_topology.endpoints))

    def handle_link_change(self) -> None:
        """Start serving replica reads once the first sync with this shard's primary is complete."""
        me = self._own_record
        is_waiting = me.role is Role.REPLICA and self._synced_shard_id is None
        if is_waiting and self._engine.replication().get("link") == "up":
            self._synced_shard_id = me.shard_id
            self._set_topology(self._view_topology)

    def _read_settings(self) -> None:
        self._maxmemory_bytes = min(int(self._engine.config_get("maxmemory")["maxmemory"]), COUNTER_MAX)
        settings = self._engine.config_get("cluster-*")
        is_failover_disabled = settings["cluster-replica-no-failover"] == "yes"
        if is_failover_disabled and not self._is_failover_disabled:
            log.warning(
                "cluster-replica-no-failover is set: this replica is only promoted by CLUSTER "
                "FAILOVER. After a crash, its primary restarts from its own files, and this node "
                "replicates that data"
            )
        self._is_failover_disabled = is_failover_disabled
        self._endpoint_type = EndpointType(settings["cluster-preferred-endpoint-type"])
        self._announced = AnnouncedAddress(
            ip=settings["cluster-announce-ip"],
            port=int(settings["cluster-announce-port"]),
            hostname=settings["cluster-announce-hostname"],
        )

    def _replication_offsets(self) -> dict[NodeId, int]:
        """Return this node's offset and the offsets that its replicas have acknowledged."""
        me, state = self._cluster_replies.me, self._engine.replication()
        by_port = {replica.port: replica.node_id for replica in self._cluster_replies.view.replicas_of(me)}
        offsets = {me.node_id: int(state["offset"])}
        for replica in state["replicas"]:
            node_id = by_port.get(int(str(replica["address"]).rpartition(":")[2] or 0))
            if node_id is not None and node_id != me.node_id:
                offsets[node_id] = int(replica["offset"])
        return offsets

    @property
    def _cluster_replies(self) -> ClusterReplies:
        """The replies for the current view. Built lazily, because most views are replaced before any client
        needs them.
        """
        if self._cached_replies is None:
            view = self._view.view if self._spec.plain_port else self._view.view.sharded
            self._cached_replies = ClusterReplies(view, self._spec.node_id, self._endpoint_type)
        return self._cached_replies

    def apply(self, view: ClusterView) -> None:
        """Replace the current view with a full view from the bus, which is always the latest.

        If the node is not in the view, it has left the cluster. It keeps its data but no longer serves it,
        and a node of the sharded keyspace redirects clients to the other nodes.
        """
        self._attach_lease_file()
        self._has_left = view.get(self._spec.node_id) is None
        if self._has_left:
            log.warning("this node is no longer a member of cluster %s", view.cluster_id)
            view = attrs.evolve(
                view, nodes=(*view.nodes, _slotless_node_record(self._spec, view.current_epoch))
            )
        self._view, self._cached_replies = CachedView(view), None
        if not self._has_left:
            self._on_new_version(self._view)
        self._view_topology = self._build_topology(view)
        self._update_route_delay()
        self._override_stale_reads()
        self._apply_role()

    def update(self, update: TopologyUpdate) -> None:
        """Apply a view delta. Raises `MessageError` if it does not follow from the current view."""
        epoch = self._view.current_epoch
        is_routing_changed = self._view.update(update)
        self._cached_replies = None
        has_joined = self._has_left and any(node.node_id == self._spec.node_id for node in update.nodes)
        if has_joined or self._spec.node_id in update.removed:
            self.apply(self._view.view)
            return
        if is_routing_changed or self._needs_full_coverage:
            self._view_topology = self._build_topology(self._view.view)
            self._update_route_delay()
            self._apply_role()
        elif any(node.shard_id == self._own_record.shard_id for node in update.nodes):
            self._apply_role()
        if self._view.current_epoch != epoch:
            self._on_new_version(self._view)

    @property
    def _has_left_plain_shard(self) -> bool:
        """Whether the node has left a plain port's shard, in which it cannot redirect clients."""
        return self._has_left and bool(self._spec.plain_port)

    def _override_stale_reads(self) -> None:
        """Refuse reads with MASTERDOWN while the node is outside its plain port's shard."""
        if self._has_left_plain_shard:
            if self._engine.config_get(SERVE_STALE_SETTING)[SERVE_STALE_SETTING] == "yes":
                self._engine.config_set({SERVE_STALE_SETTING: "no"})
                self._overrides_stale_reads = True
        elif self._overrides_stale_reads:
            self._engine.config_set({SERVE_STALE_SETTING: "yes"})
            self._overrides_stale_reads = False

    def _attach_lease_file(self) -> None:
        """Attach the lease file of the newly connected bus. Raises `OSError` or `EngineError`."""
        if is_page_missing(self._spec.bus_socket.parent):
            self._engine.set_lease_file(None)
            return
        descriptor = os.open(self._spec.bus_socket.with_name(PAGE_FILE_NAME), os.O_RDONLY | os.O_CLOEXEC)
        try:
            self._engine.set_lease_file(descriptor)
        finally:
            os.close(descriptor)

    @property
    def _own_record(self) -> NodeRecord:
        return self._view.node(self._spec.node_id)

    @property
    def _needs_full_coverage(self) -> bool:
        # Use the node's startup setting, not the engine's default. With Redis's default, a slot that is
        # briefly down during a restart would stop the entire cluster.
        return self._spec.settings.get(FULL_COVERAGE_SETTING) == "yes"

    def _update_route_delay(self) -> None:
        """Allow for another host's bus to stall for the node timeout, which delays its proxy's routes."""
        has_other_hosts = len({(node.bus_host, node.bus_port) for node in self._view.view.nodes}) > 1
        timeout_ms = int(self._spec.settings.get(NODE_TIMEOUT_SETTING, 0))
        self._engine.set_remote_route_delay(timeout_ms if has_other_hosts else 0)

    def _build_topology(self, view: ClusterView) -> Topology:
        topology = build_topology(
            view,
            self._spec.node_id,
            require_full_coverage=self._needs_full_coverage,
            endpoint_type=self._endpoint_type,
        )
        if self._has_left_plain_shard:
            return attrs.evolve(topology, importing=None)
        # With `replica`, the engine hides the keys of other shards from SCAN and KEYS, but keeps them.
        return attrs.evolve(topology, replica=True) if self._has_left else topology

    def _apply_role(self) -> None:
        """Become a primary, become a replica or wait, according to the shard's entry in the view."""
        topology, me = self._view_topology, self._own_record
        members = self._view.shard_nodes(me.shard_id)
        self._shard_limit.apply(self._maxmemory_bytes, me, members)
        primary = next((node for node in members if node.role is Role.PRIMARY), None)
        primary_run_id = None if primary is None else primary.run_id
        # A shard belongs to an incarnation: a restarted process owns nothing until the cluster map names the
        # new incarnation.
        is_primary = me.role is Role.PRIMARY and primary_run_id == self._spec.run_id
        if me.role is Role.PRIMARY and not is_primary:
            topology = attrs.evolve(topology, down_reason=topology.down_reason or no_primary_reason(me))
        is_primary = is_primary and not self._has_left_plain_shard
        if is_primary:
            self._synced_shard_id = me.shard_id
        elif me.role is Role.REPLICA and self._synced_shard_id != me.shard_id:
            # Reads would miss keys, so redirect them. Without `importing`, the engine hides no keys.
            topology = attrs.evolve(topology, mine=None, importing=None, open_slots=())
            self._synced_shard_id = None
        if (
            not self._has_view
            or topology.down_reason != self._topology.down_reason
            or is_primary != self._is_primary
        ):
            log.info("%s", _describe_state(topology.down_reason, me.role))
        self._has_view, self._is_primary = True, is_primary
        replicas = [node for node in members if node.role is Role.REPLICA] if me.role is Role.PRIMARY else []
        in_sync_set = [
            replica.run_id for replica in replicas if replica.is_in_sync and replica.run_id is not None
        ]
        self._shard_state.apply_shard_entry(me.entry_version, primary_run_id, in_sync_set)
        self._shard_state.apply_record(me, is_primary=is_primary)
        # Order matters: a demoted node rejects writes before it starts replicating, and a promoted node stops
        # replicating before it accepts writes.
        if is_primary:
            self._replication.become_primary()
        if topology != self._topology:
            self._set_topology(topology)
        # A replica would reject these clients' writes and serve stale reads. Disconnect them, so that they
        # reconnect to the new primary.
        if not is_primary and self._plain_port is not None:
            self._plain_port.close()
        if not is_primary and not self._shard_state.is_fenced:
            self._replicate_from(primary)
        self._shard_state.handle_role(me.shard_id, is_primary=is_primary)
        self._shard_state.end_pause(me.entry_version)
        if is_primary and self._plain_port is not None:
            self._plain_port.open()
        if self._export is not None:
            self._export.handle_imports(self._migration_targets() if is_primary else {})

    def _migration_targets(self) -> dict[int, MigrationTarget]:
        """Return the targets of this shard's outgoing slot migrations, by import number."""
        found = self._view.imports_from(self._own_record.shard_id)
        return {
            each.import_id: MigrationTarget(
                node=self._replication_address(node),
                since=each.pause_version,
                replicas=tuple(
                    self._replication_address(replica)
                    for replica in self._view.shard_nodes(node.shard_id)
                    if replica.role is Role.REPLICA and replica.is_in_sync
                ),
            )
            for each, node in found
        }

    def _replicate_from(self, primary: NodeRecord | None) -> None:
        """Replicate from the primary's incarnation. Stand by if there is no such incarnation, or if it is
        known to have exited.
        """
        if primary is None or primary.node_id == self._spec.node_id or primary.run_id is None:
            self._replication.stand_by()
        else:
            self._replication.replicate_from(self._replication_address(primary))

    def _replication_address(self, node: NodeRecord) -> PrimaryAddress:
        """Return the replication address of another node."""
        host, spec = reachable_host(node), self._spec
        if host != reachable_host(self._own_record):
            return PrimaryAddress(host, node.port, is_member=True)
        neighbour = LocalPeer(
            node_id=node.node_id,
            record=spec.directory.parent / str(node.port) / NODE_RECORD_FILE_NAME,
            socket_path=socket_path(spec.bus_socket.parent, node.port),
        )
        return PrimaryAddress(host, node.port, is_member=True, local_peer=neighbour)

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
            primaries=topology.primaries,
        )


def _initial_view(spec: NodeSpec) -> ClusterView:
    """Return the placeholder view used before the bus sends one: only this node, without slots."""
    myself = attrs.evolve(_slotless_node_record(spec, 0), run_id=None)
    return ClusterView(cluster_id=spec.node_id, version=0, current_epoch=0, nodes=(myself,))


def _slotless_node_record(spec: NodeSpec, entry_version: int) -> NodeRecord:
    """Return this node's record as the only member of a shard without slots."""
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


def _describe_state(down_reason: str | None, role: Role) -> str:
    """Describe the node's serving state for the log."""
    if down_reason is None:
        return f"serving as {role.value}"
    return f"not serving: {down_reason.removeprefix(f'{SLOTS_NOT_COVERED_ERROR}: ')}"

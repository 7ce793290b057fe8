"""A node's cached cluster view, which is updated incrementally."""

from collections.abc import Iterator, Mapping

import attrs

from pycluster.cluster.messages.local import MessageError, TopologyUpdate
from pycluster.cluster.view import ClusterView, NodeId, NodeRecord, ShardId, SlotImport


class CachedView:
    """The last complete view, plus the node records that have changed since.

    Most updates only change the health of one node, which is needed only when a client queries it. The
    complete view is therefore rebuilt lazily.
    """

    def __init__(self, view: ClusterView) -> None:
        self._view = view
        self._records = {node.node_id: node for node in view.nodes}
        self._version = view.version
        self._current_epoch = view.current_epoch

    @property
    def current_epoch(self) -> int:
        """The cluster's current epoch, available without rebuilding the view."""
        return self._current_epoch

    @property
    def view(self) -> ClusterView:
        """The current complete view, rebuilt if there have been updates."""
        if self._view.version != self._version:
            self._view = _rebuild_view(self._view, self._version, self._current_epoch, self._records)
        return self._view

    @property
    def node_count(self) -> int:
        return len(self._records)

    def shard_nodes(self, shard_id: ShardId) -> list[NodeRecord]:
        """Return the nodes of a shard."""
        return [node for node in self._records.values() if node.shard_id == shard_id]

    def imports_from(self, shard_id: ShardId) -> Iterator[tuple[SlotImport, NodeRecord]]:
        """Yield the migrations out of a shard, each with its target primary."""
        for node in self._records.values():
            for each in node.imports:
                if each.source == shard_id:
                    yield each, node

    def node(self, node_id: NodeId) -> NodeRecord:
        """Return the node with this id. Raises `KeyError` if it is unknown."""
        return self._records[node_id]

    def update(self, update: TopologyUpdate) -> bool:
        """Apply an update. Return True if it affects routing, and False if it only affects node health.

        Raises:
            MessageError: the update is not based on the cached version, or would make the view inconsistent.
        """
        if update.since_version != self._version or update.version <= self._version:
            raise MessageError(
                f"received a view update based on version {update.since_version}, but the cached "
                f"version is {self._version}"
            )
        if update.current_epoch < self._current_epoch:
            raise MessageError(
                f"view update has epoch {update.current_epoch}, older than the cached epoch "
                f"{self._current_epoch}"
            )
        records = self._records | {node.node_id: node for node in update.nodes}
        for node_id in update.removed:
            records.pop(node_id, None)
        is_routing_changed = len(records) != len(self._records) or any(
            routing_fields(self._records.get(node.node_id)) != routing_fields(node) for node in update.nodes
        )
        if is_routing_changed:
            # Rebuild now, because only the complete view can be validated.
            self._view = _rebuild_view(self._view, update.version, update.current_epoch, records)
        self._records, self._version, self._current_epoch = records, update.version, update.current_epoch
        return is_routing_changed


def _rebuild_view(
    older: ClusterView, version: int, current_epoch: int, records: Mapping[NodeId, NodeRecord]
) -> ClusterView:
    """Build the complete view from `records`. Raises `MessageError` if they are inconsistent."""
    try:
        return attrs.evolve(
            older, version=version, current_epoch=current_epoch, nodes=tuple(records.values())
        )
    except ValueError as exc:
        raise MessageError(f"view update is inconsistent: {exc}") from exc


def routing_fields(node: NodeRecord | None) -> tuple[object, ...]:
    """Return the fields of a node that affect client routing or view validation; empty for an unknown
    node.
    """
    if node is None:
        return ()
    return (
        node.shard_id,
        node.role,
        node.config_epoch,
        node.slots,
        node.imports,
        node.open_slots,
        node.host,
        node.port,
        node.announced,
    )

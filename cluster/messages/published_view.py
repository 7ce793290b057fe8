"""Encodes the view into frames for nodes: the complete view when a node connects, and deltas afterwards."""

from collections.abc import Sequence
from functools import cached_property

import attrs

from pycluster.cluster.messages.local import NodeWelcome, TopologyUpdate, ViewPart, encode
from pycluster.cluster.view import ClusterView, Health, NodeId, NodeRecord, Role
from pycluster.runtime.frames import encode_frame

NODES_PER_FRAME = 32
"""The number of nodes per frame of a complete view. The receiving node serves clients between frames."""


class PublishedView:
    """A view that is ready to be sent to nodes, with a cache of its encoded frames.

    Each frame is encoded once, on first use, however many nodes receive it.
    """

    def __init__(self, view: ClusterView) -> None:
        self.view = view
        self._updates: dict[int, bytes] = {}

    @cached_property
    def welcome_frames(self) -> bytes:
        """The frames that carry the complete view to a newly connected node."""
        nodes = self.view.nodes
        parts = [nodes[start : start + NODES_PER_FRAME] for start in range(0, len(nodes), NODES_PER_FRAME)]
        last = parts.pop() if parts else ()
        messages = [*map(_make_view_part, parts), NodeWelcome(view=attrs.evolve(self.view, nodes=last))]
        return b"".join(encode_frame(encode(message)) for message in messages)

    def update_frame_since(self, older: ClusterView) -> bytes:
        """Return the frame that updates a node from `older`, an earlier view of the same bus."""
        if older.version not in self._updates:
            update = TopologyUpdate(
                since_version=older.version,
                version=self.view.version,
                current_epoch=self.view.current_epoch,
                nodes=tuple(node for _, node in changed_nodes(older, self.view)),
                removed=tuple(node.node_id for node in older.nodes if self.view.get(node.node_id) is None),
            )
            self._updates[older.version] = encode_frame(encode(update))
        return self._updates[older.version]


def changed_nodes(before: ClusterView, after: ClusterView) -> list[tuple[NodeRecord | None, NodeRecord]]:
    """Return an (old, new) pair of records for each changed node. The old record is None for a new member."""
    known = ((before.get(node.node_id), node) for node in after.nodes)
    return [(old, node) for old, node in known if old is not node and old != node]


def migration_participants(changed: Sequence[tuple[NodeRecord | None, NodeRecord]]) -> frozenset[NodeId]:
    """Return the changed primaries if these changes complete a slot migration, otherwise an empty set."""
    have_moved = any(
        old is not None and len(node.imports) < len(old.imports) and node.slot_count > old.slot_count
        for old, node in changed
    )
    return frozenset(node.node_id for _, node in changed if have_moved and node.role is Role.PRIMARY)


def switchover_participants(
    changed: Sequence[tuple[NodeRecord | None, NodeRecord]], view: ClusterView
) -> frozenset[NodeId]:
    """Return the nodes of each shard in which these changes demote a live primary, as a switchover does."""
    shards = {
        node.shard_id
        for old, node in changed
        if old is not None
        and (old.role, node.role) == (Role.PRIMARY, Role.REPLICA)
        and (node.shard_id, node.run_id, node.health) == (old.shard_id, old.run_id, Health.ONLINE)
    }
    if not shards:
        return frozenset()
    return frozenset(node.node_id for node in view.nodes if node.shard_id in shards)


def _make_view_part(nodes: tuple[NodeRecord, ...]) -> ViewPart:
    return ViewPart(nodes=nodes)

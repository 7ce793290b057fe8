"""In a large cluster, delays and batches view updates for the nodes that a change does not affect.

Each view wakes every node, so the cost of a change grows with the cluster, and so does the number of changes.
"""

from collections.abc import Callable, Sequence

import trio

from pycluster.cluster.view import ClusterView, NodeRecord, ShardId

UNPACED_NODES_MAX = 32
DELAY_S = 1.0


class ViewPacer:
    """Decides when each node receives a new view, while :meth:`run` is running.

    A node receives changes to its own shard and to the routing of requests at once, and others within
    `DELAY_S`. `on_release` is called when delayed views may be sent.
    """

    def __init__(self, on_release: Callable[[], None]) -> None:
        self._on_release = on_release
        self._latest_version = self._due_version = 0
        self._due_by_shard: dict[ShardId, int] = {}
        self._has_delayed = trio.Event()

    def is_due(self, shard_id: ShardId, sent_version: int) -> bool:
        """Whether a node of this shard, which has the view `sent_version`, must receive the latest view."""
        is_delaying = self._due_version < self._latest_version
        return not is_delaying or sent_version < self._due_by_shard.get(shard_id, self._due_version)

    def handle_view(
        self,
        before: ClusterView,
        view: ClusterView,
        changed: Sequence[tuple[NodeRecord | None, NodeRecord]],
        *,
        may_delay: bool = True,
    ) -> None:
        """Handle a new view. `changed` holds the old and the new record of each changed node."""
        self._latest_version = view.version
        if (
            not may_delay
            or len(view.nodes) <= UNPACED_NODES_MAX
            or any(_routing(old) != _routing(node) or _has_recovered(old, node) for old, node in changed)
            or any(view.get(node.node_id) is None for node in before.nodes)
        ):
            self._release()
            return
        for record in (each for pair in changed for each in pair if each is not None):
            # The source of a migration pauses and resumes according to the target's record.
            for shard_id in (record.shard_id, *(each.source for each in record.imports)):
                self._due_by_shard[shard_id] = view.version
        self._has_delayed.set()

    async def run(self) -> None:
        """Release the delayed views, until cancelled."""
        while True:
            await self._has_delayed.wait()
            await trio.sleep(DELAY_S)
            self._has_delayed = trio.Event()
            self._release()
            self._on_release()

    def _release(self) -> None:
        self._due_version = self._latest_version
        self._due_by_shard.clear()


def _routing(node: NodeRecord | None) -> object:
    """Return the part of a record that determines where requests are sent."""
    if node is None or not (node.slots or node.open_slots):
        return None
    return node.slots, node.open_slots, node.host, node.port, node.announced


def _has_recovered(old: NodeRecord | None, node: NodeRecord) -> bool:
    return bool(node.slots) and old is not None and old.is_failing and not node.is_failing

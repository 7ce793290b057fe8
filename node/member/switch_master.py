"""Publishes Sentinel's ``+switch-master`` event from the newly promoted primary."""

from collections.abc import Callable

import trio

from pycluster.cluster.messages.cached_view import CachedView
from pycluster.cluster.view import NodeId, NodeRecord, Role
from pycluster.node._engine import Engine

CHANNEL = b"+switch-master"
PUBLISH_DELAY_S = 1.0
"""Gives subscribers time to reconnect first, because they lost their connections to the old primary."""


class SwitchMasterNotifier:
    """Detects a change of primary between successive views and publishes ``+switch-master``.

    Args:
        node_id: This node's id.
        engine: Publishes the event.
        names: Returns the configured master names.
        address: Returns a node address that is valid for all clients. If the address is empty, nothing is
            published, because clients would be sent to a wrong address.
    """

    def __init__(
        self,
        node_id: NodeId,
        engine: Engine,
        names: Callable[[], list[str]],
        address: Callable[[NodeRecord], str],
    ) -> None:
        self._node_id = node_id
        self._engine = engine
        self._names = names
        self._address = address
        self._primary: NodeRecord | None = None
        self._replaced: NodeRecord | None = None
        """The primary that this node replaced, until the event is published."""
        self._wake = trio.Event()

    def handle_view(self, view: CachedView) -> None:
        """Check whether the primary has changed in this view."""
        shard = view.shard_nodes(view.node(self._node_id).shard_id)
        primary = next((node for node in shard if node.role is Role.PRIMARY), None)
        if primary is None:
            return
        old_primary, self._primary = self._primary, primary
        if old_primary is not None and old_primary.node_id != primary.node_id:
            self._replaced = old_primary if primary.node_id == self._node_id else None
            self._wake.set()

    async def run(self) -> None:
        """Publish each change, until cancelled."""
        while True:
            await self._wake.wait()
            self._wake = trio.Event()
            await trio.sleep(PUBLISH_DELAY_S)
            if self._replaced is not None and self._primary is not None:
                self._publish(self._replaced, self._primary)
                self._replaced = None

    def _publish(self, old_primary: NodeRecord, new_primary: NodeRecord) -> None:
        addresses = [self._address(node) for node in (old_primary, new_primary)]
        if not all(addresses):
            return
        endpoints = " ".join(
            f"{address} {node.plain_port}"
            for address, node in zip(addresses, (old_primary, new_primary), strict=True)
        )
        for name in self._names():
            self._engine.publish(CHANNEL, f"{name} {endpoints}".encode())

"""Sends a new view first to the nodes whose paused clients wait to be redirected."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import trio

from pycluster.cluster.controller.node_health import NodeHealth
from pycluster.cluster.messages.published_view import migration_participants, switchover_participants
from pycluster.cluster.view import ClusterView, NodeId, NodeRecord

BROADCAST_DELAY_MAX_S = 0.01
"""After a slot migration or switchover, the maximum delay before uninvolved nodes get the new view."""


class RedirectPriority:
    """Tracks the nodes that are involved in the latest slot migration or switchover.

    Args:
        health: The state of this host's nodes.
        wait_until: Waits until a predicate is true after an event.
        broadcast: Called when all nodes may receive the view again.
    """

    def __init__(
        self,
        health: NodeHealth,
        wait_until: Callable[[Callable[[], bool]], Awaitable[None]],
        broadcast: Callable[[], None],
    ) -> None:
        self.nodes: frozenset[NodeId] = frozenset()
        """The only nodes that may receive the view now; empty if all may."""
        self._health = health
        self._wait_until = wait_until
        self._broadcast = broadcast

    def handle_view(
        self, view: ClusterView, changed: Sequence[tuple[NodeRecord | None, NodeRecord]], tasks: trio.Nursery
    ) -> None:
        """Choose the nodes that receive a new view first."""
        if nodes := migration_participants(changed):
            tasks.start_soon(self._broadcast_after_redirect, nodes, partial(self._exports_finished, nodes))
        elif nodes := switchover_participants(changed, view):
            # Another shard may be switching over concurrently. Nodes do not report when their clients have
            # been redirected, so rely on the timeout.
            nodes |= self.nodes
            tasks.start_soon(self._broadcast_after_redirect, nodes, lambda: False)
        elif changed and all(node.node_id in self.nodes for _, node in changed):
            return
        self.nodes = nodes

    def _exports_finished(self, nodes: frozenset[NodeId]) -> bool:
        states = self._health.node_states
        data = (states[node_id].data for node_id in nodes if node_id in states)
        return all(each is None or each.export is None for each in data)

    async def _broadcast_after_redirect(self, nodes: frozenset[NodeId], is_over: Callable[[], bool]) -> None:
        """Release the view to all nodes once the paused clients have been redirected."""
        with trio.move_on_after(BROADCAST_DELAY_MAX_S):
            await self._wait_until(lambda: self.nodes is not nodes or is_over())
        if self.nodes is nodes:
            self.nodes = frozenset()
            self._broadcast()

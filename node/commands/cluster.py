"""The ``CLUSTER`` subcommands handled in Python. The engine handles the subcommands about this node's keys
and slots.
"""

from collections.abc import Callable, Mapping
from itertools import count
from typing import Protocol

import attrs
import trio

from pycluster.cluster.controller.switchover import SwitchoverOutcome
from pycluster.cluster.topology import NO_VIEW_YET_ERROR
from pycluster.cluster.view import ClusterView, NodeId, NodeRecord, Role
from pycluster.node.commands.cluster_replies import ClusterReplies, LinkCounters
from pycluster.node.commands.handling import CommandCall, Handler, HandlerTable
from pycluster.node.replies import CommandError, CommandReply, VerbatimString, ok_or_raise

FAILOVER_ATTEMPTS_MAX = {SwitchoverOutcome.INDEXING.value: 5, SwitchoverOutcome.INCOMPLETE_AOF.value: 50}
"""How often `CLUSTER FAILOVER` tries while this replica is not ready. Each try takes a second."""
FAILOVER_RETRY_DELAY_S = 0.25
"""Lets the coordinator maintain the in-sync set between two tries."""


@attrs.frozen(kw_only=True)
class ClusterState:
    """A node's current knowledge of its cluster, and whether it is serving.

    ``has_view`` is False until the first topology arrives; until then ``replies`` shows only this node.
    ``offsets`` returns the known replication offsets of this shard's nodes. ``has_left`` is True once the
    node is no longer a member.
    """

    replies: ClusterReplies
    has_view: bool
    serving: bool
    counters: LinkCounters
    offsets: Callable[[], Mapping[NodeId, int]]
    has_left: bool = False


class RequestSwitchover(Protocol):
    """Requests a switchover in the node's shard. See ``BusLink.request_switchover``."""

    async def __call__(self, *, promote_self: bool, is_forced: bool = False) -> str:
        """Return an error message, or an empty string on success."""


class ClusterCommands:
    """Handlers that reply from the node's current view of the cluster.

    ``request_switchover`` requests a switchover in this node's shard from the bus.
    """

    def __init__(
        self,
        cluster_state: Callable[[], ClusterState],
        request_switchover: RequestSwitchover,
    ) -> None:
        self._cluster_state = cluster_state
        self._request_switchover = request_switchover

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        handlers: dict[str, Handler] = {
            "SLOTS": self.slots,
            "SHARDS": self.shards,
            "NODES": self.nodes,
            "INFO": self.info,
            "MYID": self.my_id,
            "MYSHARDID": self.my_shard_id,
            "LINKS": self.links,
            "REPLICAS": self.replicas,
            "SLAVES": self.replicas,
            "COUNT-FAILURE-REPORTS": self.count_failure_reports,
            "FAILOVER": self.failover,
        }
        return {f"CLUSTER {name}": handler for name, handler in handlers.items()}

    def slots(self, call: CommandCall) -> CommandReply:
        """``CLUSTER SLOTS``"""
        return self._replies.slots(call.local_address)

    def shards(self, call: CommandCall) -> CommandReply:
        """``CLUSTER SHARDS``"""
        cluster_state = self._cluster_state()
        return cluster_state.replies.shards(call.local_address, cluster_state.offsets())

    def nodes(self, call: CommandCall) -> CommandReply:
        """``CLUSTER NODES``"""
        return VerbatimString(self._replies.nodes(call.local_address))

    def info(self, _call: CommandCall) -> CommandReply:
        """``CLUSTER INFO``"""
        cluster_state = self._cluster_state()
        return VerbatimString(
            cluster_state.replies.info(serving=cluster_state.serving, counters=cluster_state.counters)
        )

    def my_id(self, _call: CommandCall) -> CommandReply:
        """``CLUSTER MYID``"""
        return self._replies.me.node_id

    def my_shard_id(self, _call: CommandCall) -> CommandReply:
        """``CLUSTER MYSHARDID``"""
        cluster_state = self._cluster_state()
        if not cluster_state.has_view:
            raise CommandError(f"CLUSTERDOWN {NO_VIEW_YET_ERROR}")
        return cluster_state.replies.me.shard_id

    def links(self, _call: CommandCall) -> CommandReply:
        """``CLUSTER LINKS``"""
        return self._replies.links()

    def replicas(self, call: CommandCall) -> CommandReply:
        """``CLUSTER REPLICAS node-id``"""
        primary = node_from_argument(self._replies.view, call)
        if primary.role is not Role.PRIMARY:
            raise CommandError("ERR The specified node is not a master")
        return self._replies.replicas(primary, call.local_address)

    def count_failure_reports(self, call: CommandCall) -> CommandReply:
        """``CLUSTER COUNT-FAILURE-REPORTS node-id``: at most 1, because a single bus monitors each node."""
        return int(node_from_argument(self._replies.view, call).is_failing)

    async def failover(self, call: CommandCall) -> CommandReply:
        """``CLUSTER FAILOVER [FORCE | TAKEOVER]``: promote this replica.

        The reply is sent once the promotion is complete. FORCE promotes the replica even if the primary is
        down and other replicas may have more data, or if its AOF or search indexes are incomplete. TAKEOVER
        is treated like FORCE, because a single coordinator decides. A restarted primary that waits for
        another node's data counts as a replica for FORCE.
        """
        options = [option.upper() for option in call.arguments]
        is_primary = self._replies.me.role is Role.PRIMARY and (self._cluster_state().serving or not options)
        if self._replies.me.plain_port and is_primary:
            # To its clients, the primary of a port's own shard is a standalone server.
            raise CommandError("ERR This instance has cluster support disabled")
        if options not in ([], [b"FORCE"], [b"TAKEOVER"]):
            raise CommandError("ERR syntax error")
        if is_primary:
            raise CommandError("ERR You should send CLUSTER FAILOVER to a replica")
        for attempt in count(1):
            problem = await self._request_switchover(promote_self=True, is_forced=bool(options))
            if attempt >= FAILOVER_ATTEMPTS_MAX.get(problem, 1):
                break
            await trio.sleep(FAILOVER_RETRY_DELAY_S)
        if problem == SwitchoverOutcome.INDEXING.value:
            raise CommandError(
                f"ERR {problem}; `pycluster status` shows the progress, and FORCE does not wait"
            )
        if problem == SwitchoverOutcome.OUTDATED_SETTINGS.value:
            raise CommandError(f"ERR {problem}; `pycluster status` shows why, and FORCE does not wait")
        if problem == SwitchoverOutcome.PRIMARY_DOWN.value:
            raise CommandError("ERR Master is down or failed, please use CLUSTER FAILOVER FORCE")
        return ok_or_raise(problem)

    @property
    def _replies(self) -> ClusterReplies:
        return self._cluster_state().replies


def node_from_argument(view: ClusterView, call: CommandCall) -> NodeRecord:
    """Return the node named by the command's first argument. Raises `CommandError` if it is unknown."""
    text = call.arguments[0].decode("utf-8", "replace")
    record = view.get(text.lower())
    if record is None:
        raise CommandError(f"ERR Unknown node {text}")
    return record
